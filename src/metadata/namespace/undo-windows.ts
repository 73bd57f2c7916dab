/**
 * The undo window is the retention period for replaced and removed entries. Pure.
 *
 * A folder uses its own window if it has one, otherwise that of the nearest ancestor with one, and
 * otherwise the cluster-wide window. A folder that is moved out of a longer window gets a hold: a
 * time before which no past version in it expires.
 */

import type { PastVersion } from '../../wire/state/types.js'
import type { Getter } from '../state-machine/index.js'
import { namesInPath } from './bucket-names.js'
import { FOLDER_NUMBERS, UNDO_WINDOW } from './codec.js'
import { FOLDER_WINDOWS_KEY, UNDO_WINDOW_KEY } from './keys.js'
import { UNDO_WINDOW_MS } from './limits.js'
import { DETACHED, type NamespaceTree, readDirectory, readEntry } from './records.js'
import { type DirectoryId, ROOT_DIRECTORY } from './types.js'

export const NO_FOLDERS: ReadonlyMap<DirectoryId, number> = new Map()

/** Resolves the undo window and retention holds that apply to a folder or a past version. */
export class UndoWindows {
  /** The cluster-wide undo window. All windows are in milliseconds. */
  readonly clusterMs: number
  /** The folders that have their own undo window, by directory id. Never includes the root. */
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

  /** Returns a copy of this object that uses different undo window settings. */
  with(windows: Pick<UndoWindows, 'clusterMs' | 'folders'>): UndoWindows {
    return new UndoWindows(this.#tree, windows)
  }

  /** The shortest undo window configured anywhere in the cluster. */
  get shortestMs(): number {
    return Math.min(this.clusterMs, ...this.folders.values())
  }

  /** The longest undo window configured anywhere in the cluster. */
  get longestMs(): number {
    return Math.max(this.clusterMs, ...this.folders.values())
  }

  /**
   * Returns the folder that defines the undo window for the given folder: the folder itself or one
   * of its ancestors. The root stands for the cluster-wide window.
   */
  sourceOf(id: DirectoryId): DirectoryId {
    if (this.folders.size === 0) return ROOT_DIRECTORY
    return this.#upFrom(id).find((each) => this.folders.has(each)) ?? ROOT_DIRECTORY
  }

  /**
   * Returns all folders that define an undo window in effect in this folder or anywhere below it.
   */
  sourcesBelow(id: DirectoryId): DirectoryId[] {
    const below = [...this.folders.keys()].filter((each) => this.#upFrom(each).includes(id))
    return [this.sourceOf(id), ...below]
  }

  /** Returns the undo window in effect for a folder, in milliseconds. */
  windowMs(id: DirectoryId): number {
    return this.folders.get(this.sourceOf(id)) ?? this.clusterMs
  }

  /**
   * Returns the undo window set on a folder or an ancestor. Unlike {@link windowMs}, it returns 0
   * where the cluster-wide window applies.
   */
  ownMs(id: DirectoryId): number {
    return this.folders.get(this.sourceOf(id)) ?? 0
  }

  /**
   * Returns the time until which retention holds keep the past versions in a folder. An undo window
   * set by an admin overrides the holds on that folder and its ancestors.
   *
   * @returns the end of the hold, or 0 if it is not later than `afterMs`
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
   * Returns the time until which a past version is kept, regardless of what sealed states need.
   *
   * A version retains the undo window that its folder had when it was replaced or removed, so
   * moving or removing the folder cannot shorten it. A longer window also applies if it is now set
   * on the version's folder, or on a folder along its recorded path. The path is needed because a
   * removed folder has no parent.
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

  /** Returns a folder and its ancestors, excluding the root. Stops early at a removed folder. */
  #upFrom(id: DirectoryId): DirectoryId[] {
    const found: DirectoryId[] = []
    for (let at = id; at !== ROOT_DIRECTORY && at !== DETACHED; ) {
      found.push(at)
      at = this.#tree.directory(at)?.parentId ?? DETACHED
    }
    return found
  }
}

/** Returns the undo windows configured in a state. */
export function undoWindows(state: Getter): UndoWindows {
  const clusterMs = state.get(UNDO_WINDOW_KEY)?.record(UNDO_WINDOW) ?? UNDO_WINDOW_MS
  const folders = state.get(FOLDER_WINDOWS_KEY)?.record(FOLDER_NUMBERS) ?? NO_FOLDERS
  const tree: NamespaceTree = {
    directory: (id) => readDirectory(state, id),
    entry: (id, name) => readEntry(state, id, name),
  }
  return new UndoWindows(tree, { clusterMs, folders })
}
