/**
 * The undo window: for how long replaced and removed entries are kept. A folder has the window of the nearest folder
 * above it that has its own, or else that of the cluster. Pure.
 */
import type { Getter } from '../machine/view.js'
import { FOLDER_NUMBERS, UNDO_WINDOW } from './codec.js'
import { DETACHED, type NamespaceTree, readDirectory } from './commands/records.js'
import { FOLDER_WINDOWS_KEY, UNDO_WINDOW_KEY } from './keys.js'
import { UNDO_WINDOW_MS } from './limits.js'
import { type DirectoryId, type PastVersion, ROOT_DIRECTORY } from './types.js'

export const NO_FOLDERS: ReadonlyMap<DirectoryId, number> = new Map()

export class UndoWindows {
  /** In milliseconds, like all windows. */
  readonly clusterMs: number
  /** The folders that have their own window. The root is never among them. */
  readonly folders: ReadonlyMap<DirectoryId, number>
  readonly #tree: Pick<NamespaceTree, 'directory'>

  constructor(
    tree: Pick<NamespaceTree, 'directory'>,
    { clusterMs, folders }: Pick<UndoWindows, 'clusterMs' | 'folders'>,
  ) {
    this.#tree = tree
    this.clusterMs = clusterMs
    this.folders = folders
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

  windowMs(id: DirectoryId): number {
    return this.folders.get(this.sourceOf(id)) ?? this.clusterMs
  }

  /**
   * The time until which a past version is kept, whatever the history needs. A version keeps the window of the folder in
   * which it ended, so moving or removing that folder can't shorten it. A longer window of its folder counts too.
   */
  keptUntilMs({
    endedAtMs,
    windowMs = this.clusterMs,
    directoryId,
    isHistoryOnly,
  }: PastVersion): number {
    if (isHistoryOnly) return endedAtMs
    return endedAtMs + Math.max(windowMs, this.folders.get(this.sourceOf(directoryId)) ?? 0)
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
  return new UndoWindows({ directory: (id) => readDirectory(state, id) }, { clusterMs, folders })
}
