/**
 * The undo window: for how long replaced and removed entries are kept. A folder has the window of the nearest folder
 * above it that has its own, or else that of the cluster. A folder that was moved out of a longer window has a
 * hold: a time before which nothing in it expires. Pure.
 */

import type { PastVersion } from '../../wire/state/types.js'
import type { Getter } from '../machine/index.js'
import { namesInPath } from './bucket-names.js'
import { FOLDER_NUMBERS, UNDO_WINDOW } from './codec.js'
import { FOLDER_WINDOWS_KEY, UNDO_WINDOW_KEY } from './keys.js'
import { UNDO_WINDOW_MS } from './limits.js'
import { DETACHED, type NamespaceTree, readDirectory, readEntry } from './records.js'
import { type DirectoryId, ROOT_DIRECTORY } from './types.js'

export const NO_FOLDERS: ReadonlyMap<DirectoryId, number> = new Map()

export class UndoWindows {
  /** In milliseconds, like all windows. */
  readonly clusterMs: number
  /** The folders that have their own window. The root is never among them. */
  readonly folders: ReadonlyMap<DirectoryId, number>
  readonly #tree: NamespaceTree

  constructor(
    tree: NamespaceTree,
    { clusterMs, folders }: Pick<UndoWindows, 'clusterMs' | 'folders'>,
  ) {
    this.#tree = tree
    this.clusterMs = clusterMs
    this.folders = folders
  }

  /** The same namespace with other windows. */
  with(windows: Pick<UndoWindows, 'clusterMs' | 'folders'>): UndoWindows {
    return new UndoWindows(this.#tree, windows)
  }

  get shortestMs(): number {
    return Math.min(this.clusterMs, ...this.folders.values())
  }

  get longestMs(): number {
    return Math.max(this.clusterMs, ...this.folders.values())
  }

  /** The folder whose window applies in this one. The root stands for the cluster. */
  sourceOf(id: DirectoryId): DirectoryId {
    if (this.folders.size === 0) return ROOT_DIRECTORY
    return this.#upFrom(id).find((each) => this.folders.has(each)) ?? ROOT_DIRECTORY
  }

  /** The folders whose windows apply in this one or anywhere below it. */
  sourcesBelow(id: DirectoryId): DirectoryId[] {
    const below = [...this.folders.keys()].filter((each) => this.#upFrom(each).includes(id))
    return [this.sourceOf(id), ...below]
  }

  /** The undo window that applies in this folder. */
  windowMs(id: DirectoryId): number {
    return this.folders.get(this.sourceOf(id)) ?? this.clusterMs
  }

  /** Like {@link windowMs}, but 0 where the window of the cluster applies. */
  ownMs(id: DirectoryId): number {
    return this.folders.get(this.sourceOf(id)) ?? 0
  }

  /**
   * The time before which no past version in this folder expires. A window that an admin has set stops the holds of its
   * folder and of those above.
   *
   * @returns 0 unless that time is after `afterMs`
   */
  heldUntilMs(id: DirectoryId, afterMs: number): number {
    if ((this.#tree.directory(ROOT_DIRECTORY)?.hold?.latestMs ?? 0) <= afterMs) return 0
    let untilMs = 0
    for (const each of this.#upFrom(id)) {
      if (this.folders.has(each)) break
      untilMs = Math.max(untilMs, this.#tree.directory(each)?.hold?.untilMs ?? 0)
    }
    return untilMs > afterMs ? untilMs : 0
  }

  /**
   * The time until which a past version is kept, whatever the history needs. A version keeps the window of the folder in
   * which it ended, so moving or removing that folder can't shorten it. A longer window of its folder counts too, and
   * so does one above its path, because a removed folder has no folder above it.
   */
  keptUntilMs({
    endedAtMs,
    windowMs = this.clusterMs,
    heldUntilMs = 0,
    directoryId,
    path,
    isHistoryOnly,
  }: PastVersion): number {
    if (isHistoryOnly) return endedAtMs
    const untilMs = endedAtMs + Math.max(windowMs, this.ownMs(directoryId), this.#ownMsAbove(path))
    return Math.max(untilMs, heldUntilMs, this.heldUntilMs(directoryId, untilMs))
  }

  #ownMsAbove(path: string): number {
    if (this.folders.size === 0) return 0
    let [id, windowMs] = [ROOT_DIRECTORY, 0]
    for (const name of namesInPath(path).slice(0, -1)) {
      const entry = this.#tree.entry(id, name)
      if (entry?.kind !== 'directory') break
      id = entry.directoryId
      windowMs = this.folders.get(id) ?? windowMs
    }
    return windowMs
  }

  /** The folder and those above it, without the root. Ends early in a removed folder. */
  #upFrom(id: DirectoryId): DirectoryId[] {
    const found: DirectoryId[] = []
    for (let at = id; at !== ROOT_DIRECTORY && at !== DETACHED; ) {
      found.push(at)
      at = this.#tree.directory(at)?.parentId ?? DETACHED
    }
    return found
  }
}

export function undoWindows(state: Getter): UndoWindows {
  const clusterMs = state.get(UNDO_WINDOW_KEY)?.record(UNDO_WINDOW) ?? UNDO_WINDOW_MS
  const folders = state.get(FOLDER_WINDOWS_KEY)?.record(FOLDER_NUMBERS) ?? NO_FOLDERS
  const tree: NamespaceTree = {
    directory: (id) => readDirectory(state, id),
    entry: (id, name) => readEntry(state, id, name),
  }
  return new UndoWindows(tree, { clusterMs, folders })
}
