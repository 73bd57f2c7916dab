/** The database of a pair, in LevelDB. Its lock lets only one process at a time sync the pair. */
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

const LOCKED_RETRY_MS = 50
const PAGE_RECORDS = 1000
/** Each thread of the pool keeps as much memory as it has ever needed for a page or for the write buffer. */
const PAGE_BYTES = 64 * 1024
const WRITE_BUFFER_BYTES = 1024 * 1024
/** The file with a large write, and the key of its index. The key exists while the database has only a part of that write. */
const JOURNAL = 'journal'
const NAME = 'the database of this pair'

interface OpenOptions extends AbortOptions {
  /** Called repeatedly while it waits for another process. */
  onWait?: (() => void) | undefined
  /** Verifies only the MANIFEST and the logs, so that the cost doesn't depend on the number of files. */
  skipsTables?: boolean
}

export class PairDatabase implements RecordStore {
  readonly #db: Level<string, string>
  readonly #journalPath: string
  #isDamaged = false
  /** Set while the database may have a part of a write. All calls then fail with it, until the next `open`. */
  #unfinished: DpsError | undefined

  private constructor(db: Level<string, string>) {
    this.#db = db
    this.#journalPath = join(db.location, JOURNAL)
  }

  /**
   * Verifies and opens the database. It waits while another process has it open, and completes an interrupted write. A
   * corrupt database is replaced by an empty one, which makes the next pass merge both sides.
   */
  static async open(
    path: string,
    { onWait, skipsTables = false, ...options }: OpenOptions = {},
  ): Promise<PairDatabase> {
    const create = () =>
      durableLevel<string, string>(path, { cacheSize: 0, writeBufferSize: WRITE_BUFFER_BYTES })
    // While it waits for another process, it doesn't read the tables again and again.
    const beforeOpen = async () => {
      skipsTables = true
    }
    let isReplaced = false
    /** Undefined if another process is using the database. */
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
    for (;;) {
      const database = await attempt()
      if (database) return database
      onWait?.()
      await delay(LOCKED_RETRY_MS, options)
    }
  }

  /** Closes the database if it fails. */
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

  /** If damage was found meanwhile, it deletes the database. */
  async close(): Promise<void> {
    await this.#db.close()
    if (this.#isDamaged) await destroy(this.#db.location)
  }

  get(key: string): Promise<string | undefined> {
    return this.#checked(() => this.#db.get(key))
  }

  async *records(): AsyncGenerator<[string, string][]> {
    const options = { highWaterMarkBytes: PAGE_BYTES, fillCache: false }
    const iterator = this.#db.iterator(options as object)
    try {
      // The next page is read while the caller works on this one.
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
      // It may have filled the disk.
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

  /** Each page is synced: in LevelDB, a synced write doesn't make the earlier ones durable. */
  #writePage([keys, values]: RecordPage): Promise<void> {
    const operations = keys.map((key, at) => {
      const value = values[at]
      return typeof value === 'string'
        ? { type: 'put' as const, key, value }
        : { type: 'del' as const, key }
    })
    return writeBatch<string>(this.#db, operations, { sync: true })
  }

  clear(): Promise<void> {
    return this.#checked(() => this.#db.clear())
  }

  async #checked<T>(work: () => Promise<T>): Promise<T> {
    if (this.#unfinished) throw this.#unfinished
    try {
      return await work()
    } catch (error) {
      this.#isDamaged ||= levelError(error, NAME).code === 'DATA_LOSS'
      throw failureOf(error)
    }
  }
}

/** Deletes the database under LevelDB's lock, without reading it. @returns false if another process has it open */
async function destroy(path: string): Promise<boolean> {
  try {
    await destroyLevel(path)
    return true
  } catch (error) {
    if (levelCode(error) === 'LEVEL_LOCKED') return false
    throw failureOf(error)
  }
}

/** UNAVAILABLE would say that the cluster can't be reached. */
function failureOf(thrown: unknown): DpsError {
  const error = levelError(thrown, NAME)
  if (error.code !== 'UNAVAILABLE') return error
  return new DpsError('FAILED_PRECONDITION', error.message, {
    cause: thrown,
    ...(error.hint && { hint: error.hint }),
  })
}
