/** The database of a pair, in LevelDB. Its lock lets only one process at a time sync the pair. */
import { rm } from 'node:fs/promises'
import { Level } from 'level'
import { type AbortOptions, DpsError, delay } from '../../base/index.js'
import { levelCode, levelError, openLevel, writeBatch } from '../../leveldb/index.js'
import type { RecordStore } from '../engine/index.js'

const LOCKED_RETRY_MS = 50
const PAGE_RECORDS = 1000
const PAGE_BYTES = 256 * 1024
const NAME = 'the database of this pair'

export class PairDatabase implements RecordStore {
  readonly #db: Level<string, string>
  #isDamaged = false

  private constructor(db: Level<string, string>) {
    this.#db = db
  }

  /**
   * Waits while another process has it open. A damaged database is replaced by an empty one.
   *
   * @param options.onWait called again and again while it waits
   */
  static async open(
    path: string,
    { onWait, ...options }: AbortOptions & { onWait?: (() => void) | undefined } = {},
  ): Promise<PairDatabase> {
    const create = () => new Level<string, string>(path, { cacheSize: 0 })
    for (let isReplaced = false; ; ) {
      try {
        return new PairDatabase(await openLevel(create, path))
      } catch (error) {
        if (levelCode(error) === 'LEVEL_LOCKED') {
          onWait?.()
          await delay(LOCKED_RETRY_MS, options)
        } else if ((error as DpsError).code === 'DATA_LOSS' && !isReplaced) {
          isReplaced = true
          await rm(path, { recursive: true, force: true })
        } else throw failureOf(error)
      }
    }
  }

  /** If damage was found meanwhile, it deletes the database. */
  async close(): Promise<void> {
    await this.#db.close()
    if (this.#isDamaged) await rm(this.#db.location, { recursive: true, force: true })
  }

  get(key: string): Promise<string | undefined> {
    return this.#checked(this.#db.get(key))
  }

  async *records(): AsyncGenerator<[string, string][]> {
    const options = { highWaterMarkBytes: PAGE_BYTES, fillCache: false }
    const iterator = this.#db.iterator(options as object)
    try {
      // The next page is read while the caller works on this one.
      let next = this.#checked(iterator.nextv(PAGE_RECORDS))
      for (let page = await next; page.length > 0; page = await next) {
        next = this.#checked(iterator.nextv(PAGE_RECORDS))
        next.catch(() => {})
        yield page
      }
    } finally {
      await iterator.close()
    }
  }

  write(records: Iterable<[string, string | undefined]>): Promise<void> {
    const operations = Array.from(records, ([key, value]) =>
      value === undefined ? { type: 'del' as const, key } : { type: 'put' as const, key, value },
    )
    return this.#checked(writeBatch<string>(this.#db, operations, { sync: true }))
  }

  clear(): Promise<void> {
    return this.#checked(this.#db.clear())
  }

  async #checked<T>(work: Promise<T>): Promise<T> {
    try {
      return await work
    } catch (error) {
      this.#isDamaged ||= levelError(error, NAME).code === 'DATA_LOSS'
      throw failureOf(error)
    }
  }
}

/** UNAVAILABLE would say that the cluster can't be reached. */
function failureOf(thrown: unknown): DpsError {
  const error = levelError(thrown, NAME)
  if (error.code !== 'UNAVAILABLE') return error
  return new DpsError('FAILED_PRECONDITION', error.message, { cause: thrown })
}
