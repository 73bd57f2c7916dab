/**
 * Stores a sync pair's database in LevelDB. LevelDB's lock ensures that only one process at a time
 * syncs the pair.
 */
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import type { Level } from 'level'
import { type AbortOptions, DpsError, delay, syncFolder } from '../../base/index.js'
import {
  destroyLevel,
  durableLevel,
  levelCode,
  levelError,
  openLevel,
  writeBatch,
} from '../../leveldb/index.js'
import type { RecordStore } from '../engine/index.js'
import {
  type JournalIndex,
  pagesOf,
  type RecordPage,
  readJournal,
  writeJournal,
} from './journal.js'

/**
 * The delay between attempts to open a locked database doubles within this range. Each attempt reads
 * the database's logs, and a first sync can hold the lock for hours.
 */
const LOCKED_RETRY_MS = { first: 50, max: 1_000 }
const PAGE_RECORDS = 1000
/**
 * Maximum size, in bytes, of one page of records. Pages and the write buffer are kept small,
 * because each thread in the pool permanently retains its peak memory use.
 */
const PAGE_BYTES = 64 * 1024
const WRITE_BUFFER_BYTES = 1024 * 1024
/**
 * Name of the journal file for large writes, and the key under which its index is stored. The key
 * exists while such a write is only partly applied.
 */
const JOURNAL = 'journal'
const NAME = 'the sync database for this folder'

interface OpenOptions extends AbortOptions {
  /** Called repeatedly while waiting for another process to release the database. */
  onWait?: (() => void) | undefined
  /**
   * Verifies only the MANIFEST and the logs, so that the cost of opening does not depend on the
   * number of files.
   */
  skipsTables?: boolean
}

/**
 * LevelDB-backed record store for a sync pair. Writes that are too large for one batch go through a
 * journal file to remain atomic.
 */
export class PairDatabase implements RecordStore {
  readonly #db: Level<string, string>
  readonly #journalPath: string
  #isCorrupt = false
  /**
   * Set while a write may be only partly applied. If the write fails, all calls fail with this
   * error until the database is reopened.
   */
  #unfinished: DpsError | undefined

  private constructor(db: Level<string, string>) {
    this.#db = db
    this.#journalPath = join(db.location, JOURNAL)
  }

  /**
   * Verifies and opens the database, waiting while another process has it open, and completes any
   * interrupted write. A corrupt database is replaced with an empty one, which makes the next pass
   * merge both sides.
   */
  static async open(
    path: string,
    { onWait, skipsTables = false, ...options }: OpenOptions = {},
  ): Promise<PairDatabase> {
    const create = () =>
      durableLevel<string, string>(path, { cacheSize: 0, writeBufferSize: WRITE_BUFFER_BYTES })
    // Avoid verifying the tables again on every retry while another process holds the lock.
    const beforeOpen = async () => {
      skipsTables = true
    }
    let isReplaced = false
    /** Tries once to open the database. Returns undefined if another process is using it. */
    const attempt = async (): Promise<PairDatabase | undefined> => {
      try {
        const checks = { readsTables: !skipsTables, beforeOpen }
        const database = new PairDatabase(await openLevel(create, path, checks))
        await database.#recover()
        return database
      } catch (error) {
        if (levelCode(error) === 'LEVEL_LOCKED') return undefined
        if ((error as DpsError).code !== 'DATA_LOSS' || isReplaced) throw failureOf(error)
        isReplaced = await destroy(path)
        return isReplaced ? await attempt() : undefined
      }
    }
    for (let ms = LOCKED_RETRY_MS.first; ; ms = Math.min(2 * ms, LOCKED_RETRY_MS.max)) {
      const database = await attempt()
      if (database) return database
      onWait?.()
      await delay(ms, options)
    }
  }

  /**
   * Replays the journal of an interrupted write, if there is one. Closes the database on failure.
   */
  async #recover(): Promise<void> {
    try {
      const text = await this.#db.get(JOURNAL)
      if (text !== undefined) await this.#applyJournal(JSON.parse(text))
      await rm(this.#journalPath, { force: true })
    } catch (error) {
      await this.#db.close()
      if (error instanceof SyntaxError) throw new DpsError('DATA_LOSS', `${NAME} is damaged`)
      throw levelError(error, NAME)
    }
  }

  /** Closes the database, and deletes it if corruption was detected while it was open. */
  async close(): Promise<void> {
    await this.#db.close()
    if (this.#isCorrupt) await destroy(this.#db.location)
  }

  /** Returns the value stored under a key, or undefined if there is none. */
  get(key: string): Promise<string | undefined> {
    return this.#checked(() => this.#db.get(key))
  }

  /** Yields all records in key order, one page at a time. */
  async *records(): AsyncGenerator<[string, string][]> {
    const options = { highWaterMarkBytes: PAGE_BYTES, fillCache: false }
    const iterator = this.#db.iterator(options as object)
    try {
      // Prefetch the next page while the caller processes this one.
      let next = this.#checked(() => iterator.nextv(PAGE_RECORDS))
      for (let page = await next; page.length > 0; page = await next) {
        next = this.#checked(() => iterator.nextv(PAGE_RECORDS))
        next.catch(() => {})
        yield page
      }
    } finally {
      await iterator.close()
    }
  }

  /** Writes the records atomically and durably. An undefined value deletes its key. */
  write(records: Iterable<[string, string | undefined]>): Promise<void> {
    return this.#checked(() => {
      const pages = pagesOf(records)
      const [first = [[], []], second] = [pages.next().value, pages.next().value]
      return second ? this.#writeLarge([first, second], pages) : this.#writePage(first)
    })
  }

  async #writeLarge(...pages: Iterable<RecordPage>[]): Promise<void> {
    let index: JournalIndex
    try {
      index = writeJournal(this.#journalPath, ...pages)
    } catch (error) {
      // The journal may have filled the disk.
      await rm(this.#journalPath, { force: true })
      throw error
    }
    this.#unfinished = new DpsError('FAILED_PRECONDITION', `${NAME} is being written`)
    try {
      await syncFolder(this.#db.location)
      await this.#writePage([[JOURNAL], [JSON.stringify(index)]])
      await this.#applyJournal(index)
      await rm(this.#journalPath)
      this.#unfinished = undefined
    } catch (error) {
      this.#unfinished = failureOf(error)
      throw error
    }
  }

  async #applyJournal(index: JournalIndex): Promise<void> {
    for await (const page of readJournal(this.#journalPath, index)) await this.#writePage(page)
    await this.#writePage([[JOURNAL], [undefined]])
  }

  /**
   * Writes one page as a synced batch. Every page is synced, because in LevelDB a synced write does
   * not make earlier unsynced writes durable.
   */
  #writePage([keys, values]: RecordPage): Promise<void> {
    const operations = keys.map((key, at) => {
      const value = values[at]
      return typeof value === 'string'
        ? { type: 'put' as const, key, value }
        : { type: 'del' as const, key }
    })
    return writeBatch<string>(this.#db, operations, { sync: true })
  }

  /** Deletes all records. */
  clear(): Promise<void> {
    return this.#checked(() => this.#db.clear())
  }

  async #checked<T>(work: () => Promise<T>): Promise<T> {
    if (this.#unfinished) throw this.#unfinished
    try {
      return await work()
    } catch (error) {
      this.#isCorrupt ||= levelError(error, NAME).code === 'DATA_LOSS'
      throw failureOf(error)
    }
  }
}

/**
 * Deletes the database while holding LevelDB's lock, without reading it.
 * @returns false if another process has it open
 */
async function destroy(path: string): Promise<boolean> {
  try {
    await destroyLevel(path)
    return true
  } catch (error) {
    if (levelCode(error) === 'LEVEL_LOCKED') return false
    throw failureOf(error)
  }
}

/**
 * Converts a LevelDB error into a DpsError. UNAVAILABLE becomes FAILED_PRECONDITION, because
 * callers would take it to mean that the cluster is unreachable.
 */
function failureOf(thrown: unknown): DpsError {
  const error = levelError(thrown, NAME)
  if (error.code !== 'UNAVAILABLE') return error
  return new DpsError('FAILED_PRECONDITION', error.message, {
    cause: thrown,
    ...(error.hint && { hint: error.hint }),
  })
}
