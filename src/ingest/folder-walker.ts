/** The one walk over a folder of this machine. `publish` and `put` give it their sinks, in the node and in the CLI. */
import { isText, readableName } from '../content/index.js'
import { FileLimit } from './file-limit.js'
import { type FoundEntry, type LostEntry, readTarget } from './list-folder.js'
import { leftOut } from './paths.js'
import type { Notice } from './types.js'

/** Largest number of a folder's entries that are in work at the same time. */
const ENTRIES_AHEAD = 256

type Entry = FoundEntry & { storing?: unknown }

/** Takes the entries of one folder. A result of undefined means that the entry is left out. */
export interface FolderSink<E, T> {
  file(entry: E): Promise<T | undefined>
  symlink(entry: E, target: string): Promise<T | undefined>
  /** Walks the subfolder. Only one is read at a time, so the memory depends only on the depth. */
  folder(entry: E): Promise<T | undefined>
  /** Gets the results in the order of the names. With it, a subfolder begins after all entries before it have ended. */
  add?(result: T): Promise<void> | void
}

export interface FolderWalkerInit {
  signal: AbortSignal
  /** Gets a notice for each entry that is left out. */
  notify(notice: Notice): void
  /** Makes the notice for an error that concerns one entry, and throws any other. @default {@link leftOut} */
  noticeOf?(path: string, error: unknown): Notice
  /** Is told at once of an error that will end the walk, so that the entries in work can be cancelled. */
  onFailure?(error: unknown): void
  /** Leaves out names and targets that are not UTF-8. The drive needs that; published folders keep any bytes. @default false */
  needsText?: boolean
  /** One entry after the other. @default false */
  isSerial?: boolean
}

/**
 * Passes the entries of local folders to a sink, several files at a time. Entries that can't be read become notices.
 */
export class FolderWalker {
  /** The number of entries that were left out because of an error. One that was deleted meanwhile doesn't count. */
  failed = 0
  readonly #init: FolderWalkerInit
  readonly #limit = new FileLimit()

  constructor(init: FolderWalkerInit) {
    this.#init = init
  }

  /** Walks one folder. The sink calls it again for each subfolder. Settles only when all started entries have ended. */
  async walk<E extends Entry, T>(
    entries: AsyncIterable<E | LostEntry>,
    sink: FolderSink<E, T>,
  ): Promise<void> {
    const { signal, isSerial, onFailure = () => {} } = this.#init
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
          // A file that is being stored with others needs no turn of its own.
          const result = entry.storing ? visit() : this.#limit.run(entry.stats, visit)
          result.catch(onFailure)
          ahead.push(result)
          await endAllBut(isSerial ? 0 : ENTRIES_AHEAD - 1)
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
    return this.#notice('SKIPPED', path, 'is neither file, folder nor symlink')
  }

  #notText(path: string, what: string): undefined {
    this.failed++
    return this.#notice('INVALID_ARGUMENT', path, `left out: its ${what} is not UTF-8`)
  }

  #notice(code: string, local: string, text: string): undefined {
    const path = readableName(local)
    this.#init.notify({ type: 'notice', code, message: `${path} ${text}`, path })
    return undefined
  }

  #leaveOut(path: string, error: unknown): undefined {
    const { signal, notify, noticeOf = leftOut } = this.#init
    signal.throwIfAborted()
    const notice = noticeOf(path, error)
    if (notice.code !== 'CHANGED') this.failed++
    notify(notice)
    return undefined
  }
}
