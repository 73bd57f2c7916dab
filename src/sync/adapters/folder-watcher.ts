/** Tells which local folders may have changed. Events are hints: only a scan tells the truth. */
import { type FSWatcher, watch } from 'node:fs'
import { posix } from 'node:path'
import { localPath } from '../../content/index.js'
import { STATE_FOLDER } from '../engine/index.js'

/**
 * Linux queues 16,384 events for a process, and Node.js doesn't say when it has dropped further ones. It reads the whole
 * queue in one turn, so this many events in a turn count as an overflow.
 */
const OVERFLOW_EVENTS = 4096
const watchers = new Set<FolderWatcher>()
let eventsOfTurn = 0

export interface FolderWatcherInit {
  /** @param path a folder, relative to the root. Undefined: anything may have changed */
  onHint(path: string | undefined): void
}

export class FolderWatcher {
  /** Why some changes are not reported. Undefined if all folders are watched. */
  failure: string | undefined
  readonly #root: string
  readonly #onHint: FolderWatcherInit['onHint']
  /**
   * These systems watch a whole tree, and Windows can't rename a folder above a watched one. On Linux, the recursive watch
   * of Node.js 20 and 22 misses edits, so each folder has its own.
   */
  readonly #isRecursive = process.platform === 'darwin' || process.platform === 'win32'
  readonly #watches = new Map<string, { watcher: FSWatcher; below: Set<string> }>()

  constructor(root: string, { onHint }: FolderWatcherInit) {
    this.#root = root
    this.#onHint = onHint
  }

  /** Whether `add` has watched a folder, or failed to, since the last `clear`. */
  get isWatching(): boolean {
    return this.#watches.size > 0 || this.failure !== undefined
  }

  /** Call it before the folder is listed, and for parents first. Never throws. */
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
        this.failure = 'the limit of watched folders is reached (fs.inotify)'
      // The scan finds out about these too.
      else if (!['ENOENT', 'ENOTDIR', 'EACCES'].includes(code))
        this.failure = `the folder can't be watched (${code})`
    }
  }

  /** Ends all watches. `add` begins new ones. */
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
    // A watch follows its folder, and would report under the old path.
    if (event === 'rename') this.#remove(path)
    this.#onHint(parentOf(path))
  }

  /** The folders are listed again, which watches those that are still there. */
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
