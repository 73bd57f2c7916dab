/**
 * Reports which local folders may have changed. Events are only hints; a scan determines what has
 * really changed.
 */
import { type FSWatcher, watch } from 'node:fs'
import { posix } from 'node:path'
import { localPath } from '../../content/index.js'
import { STATE_FOLDER } from '../engine/index.js'

/**
 * Number of events in one event loop turn that is treated as a queue overflow. Linux queues 16,384
 * events per process, and Node.js does not report when events are dropped, but it does read the
 * whole queue in one turn.
 */
const OVERFLOW_EVENTS = 4096
const watchers = new Set<FolderWatcher>()
let eventsOfTurn = 0

export interface FolderWatcherInit {
  /**
   * Called when the entries of a folder may have changed.
   * @param path the folder, relative to the root, or undefined if anything may have changed
   */
  onHint(path: string | undefined): void
}

/**
 * Watches a local folder tree for file system events, and reports the folders that need to be
 * rescanned.
 */
export class FolderWatcher {
  /** Reason why some changes are not being reported. Undefined if all folders are watched. */
  failure: string | undefined
  readonly #root: string
  readonly #onHint: FolderWatcherInit['onHint']
  /**
   * Whether a single recursive watch covers the tree. macOS and Windows support this, and Windows
   * cannot rename a folder above a watched one. On Linux, the recursive watch of Node.js 20 and 22
   * misses edits, so each folder is watched separately.
   */
  readonly #isRecursive = process.platform === 'darwin' || process.platform === 'win32'
  readonly #watches = new Map<string, { watcher: FSWatcher; below: Set<string> }>()

  constructor(root: string, { onHint }: FolderWatcherInit) {
    this.#root = root
    this.#onHint = onHint
  }

  /** Whether `add` has tried to watch any folder since the last `clear`, successfully or not. */
  get isWatching(): boolean {
    return this.#watches.size > 0 || this.failure !== undefined
  }

  /**
   * Starts watching a folder. Call it before listing the folder, and for parents before their
   * children. Never throws.
   */
  add(path: string): void {
    if (this.#watches.has(path) || (this.#isRecursive && path !== '')) return
    watchers.add(this)
    try {
      const options = { recursive: this.#isRecursive, persistent: false }
      const watcher = watch(localPath(`${this.#root}/${path}`), options, (event, name) =>
        this.#onEvent(path, event, name),
      )
      watcher.on('error', () => {
        this.#remove(path)
        this.#onHint(undefined)
      })
      this.#watches.set(path, { watcher, below: new Set() })
      if (path !== '') this.#watches.get(parentOf(path))?.below.add(path)
    } catch (error) {
      const { code = '' } = error as NodeJS.ErrnoException
      if (code === 'ENOSPC' || code === 'EMFILE')
        this.failure = 'the limit on watched folders (fs.inotify) has been reached'
      // The scan runs into these errors too.
      else if (!['ENOENT', 'ENOTDIR', 'EACCES'].includes(code))
        this.failure = `the folder can't be watched (${code})`
    }
  }

  /** Closes all watches. Use `add` to start new ones. */
  clear(): void {
    for (const { watcher } of this.#watches.values()) watcher.close()
    this.#watches.clear()
    this.failure = undefined
    watchers.delete(this)
  }

  #onEvent(folder: string, event: string, given: string | null): void {
    FolderWatcher.#count()
    if (given === null) {
      this.#onHint(undefined)
      return
    }
    const name = process.platform === 'win32' ? given.replaceAll('\\', '/') : given
    const path = folder === '' ? name : `${folder}/${name}`
    if (path.startsWith(`${STATE_FOLDER}/`)) return
    // A watch follows its folder when it is renamed, and would report events under the old path.
    if (event === 'rename') this.#remove(path)
    this.#onHint(parentOf(path))
  }

  /**
   * Closes the watches on a folder and its subfolders, and requests a rescan. The rescan adds new
   * watches for the folders that still exist.
   */
  #remove(path: string): void {
    const watched = this.#watches.get(path)
    if (watched === undefined) return
    this.#watches.delete(path)
    this.#watches.get(parentOf(path))?.below.delete(path)
    watched.watcher.close()
    this.#onHint(path)
    for (const each of watched.below) this.#remove(each)
  }

  static #count(): void {
    if (eventsOfTurn++ > 0) return
    setImmediate(() => {
      if (eventsOfTurn >= OVERFLOW_EVENTS) for (const each of watchers) each.#onHint(undefined)
      eventsOfTurn = 0
    })
  }
}

function parentOf(path: string): string {
  return path.includes('/') ? posix.dirname(path) : ''
}
