/**
 * Walks a local folder. This is the single implementation shared by `publish` and `put`, both in
 * the node and in the CLI, each of which supplies its own sink.
 */
import { isText, readableName } from '../content/index.js'
import { FileLimit } from './file-limit.js'
import { type FoundEntry, type LostEntry, readTarget } from './list-folder.js'
import { skippedNotice } from './paths.js'
import type { Notice } from './types.js'

/** Maximum number of entries from one folder that are processed concurrently. */
const ENTRIES_AHEAD = 256

type Entry = FoundEntry & { storing?: unknown }

/** Receives the entries of one folder. A method returns undefined to skip its entry. */
export interface FolderSink<E, T> {
  file(entry: E): Promise<T | undefined>
  symlink(entry: E, target: string): Promise<T | undefined>
  /**
   * Walks a subfolder. Only one subfolder is read at a time, so memory use depends only on the
   * depth of the tree.
   */
  folder(entry: E): Promise<T | undefined>
  /**
   * Receives the results in name order. If this method is defined, a subfolder is started only
   * after all preceding entries have finished.
   */
  add?(result: T): Promise<void> | void
}

export interface FolderWalkerInit {
  signal: AbortSignal
  /** Receives a notice for each entry that is skipped. */
  notify(notice: Notice): void
  /**
   * Converts an error that affects only one entry into a notice, and rethrows any other error.
   *
   * @default {@link skippedNotice}
   */
  noticeOf?(path: string, error: unknown): Notice
  /**
   * Called as soon as an error occurs that will abort the walk, so that the entries in progress can
   * be cancelled.
   */
  onFailure?(error: unknown): void
  /**
   * Skips entries whose names or link targets are not valid UTF-8. The drive requires this, whereas
   * published folders allow arbitrary bytes.
   *
   * @default false
   */
  needsText?: boolean
}

/**
 * Passes the entries of local folders to a sink, processing several files concurrently. Unreadable
 * entries are skipped and reported as notices.
 */
export class FolderWalker {
  /**
   * Number of entries that were skipped because of an error. Entries that were deleted during the
   * walk are not counted.
   */
  failed = 0
  readonly #init: FolderWalkerInit
  readonly #limit = new FileLimit()

  constructor(init: FolderWalkerInit) {
    this.#init = init
  }

  /**
   * Walks one folder. The sink calls this method again for each subfolder. Settles only after all
   * entries that were started have finished.
   */
  async walk<E extends Entry, T>(
    entries: AsyncIterable<E | LostEntry>,
    sink: FolderSink<E, T>,
  ): Promise<void> {
    const { signal, onFailure = () => {} } = this.#init
    const ahead: Promise<T | undefined>[] = []
    const endAllBut = async (count: number) => {
      while (ahead.length > count) {
        const result = await ahead.shift()
        if (result !== undefined) await sink.add?.(result)
      }
    }
    try {
      for await (const entry of entries) {
        signal.throwIfAborted()
        if ('error' in entry) {
          this.#leaveOut(entry.path, entry.error)
        } else if (entry.stats.isDirectory()) {
          if (sink.add !== undefined) await endAllBut(0)
          const result = await this.#visit(entry, sink)
          if (result !== undefined) await sink.add?.(result)
        } else {
          const visit = () => this.#visit(entry, sink)
          // A file that is already being stored as part of a batch does not need its own slot.
          const result = entry.storing ? visit() : this.#limit.run(entry.stats, visit)
          result.catch(onFailure)
          ahead.push(result)
          await endAllBut(ENTRIES_AHEAD - 1)
        }
      }
      await endAllBut(0)
    } catch (error) {
      onFailure(error)
      await Promise.allSettled(ahead)
      throw error
    }
  }

  async #visit<E extends Entry, T>(entry: E, sink: FolderSink<E, T>): Promise<T | undefined> {
    const { signal, needsText } = this.#init
    const { name, path, stats } = entry
    signal.throwIfAborted()
    if (needsText && !isText(name)) return this.#notText(path, 'name')
    try {
      if (stats.isFile()) return await sink.file(entry)
      if (stats.isDirectory()) return await sink.folder(entry)
      if (stats.isSymbolicLink()) {
        const target = await readTarget(path)
        if (needsText && !isText(target)) return this.#notText(path, 'target')
        return await sink.symlink(entry, target)
      }
    } catch (error) {
      return this.#leaveOut(path, error)
    }
    return this.#notice('SKIPPED', path, 'is not a regular file, folder or symlink')
  }

  #notText(path: string, what: string): undefined {
    this.failed++
    return this.#notice('INVALID_ARGUMENT', path, `was skipped: its ${what} is not valid UTF-8`)
  }

  #notice(code: string, local: string, text: string): undefined {
    const path = readableName(local)
    this.#init.notify({ type: 'notice', code, message: `${path} ${text}`, path })
    return undefined
  }

  #leaveOut(path: string, error: unknown): undefined {
    const { signal, notify, noticeOf = skippedNotice } = this.#init
    signal.throwIfAborted()
    const notice = noticeOf(path, error)
    if (notice.code !== 'CHANGED') this.failed++
    notify(notice)
    return undefined
  }
}
