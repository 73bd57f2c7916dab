/**
 * The files of a page store: two LevelDB databases. One contains only pages, under growing numbers. LevelDB writes
 * such records twice, to its log and to a table, and never merges the tables. The other one, the index, has hashes as
 * keys. So its tables are merged again and again, but they are small.
 *
 * Deleting some pages makes LevelDB write most of the others again. So pages are only noted as free, and deleted
 * once there are more than twice as many as the others: one window of numbers after the other, so that no seal writes all pages.
 *
 * | database | key | value |
 * |---|---|---|
 * | pages | `p/` number | a page |
 * | index | `f/` number | empty: this page is free |
 * | index | `n/` | u64 number of the next page, u64 pages in use, u64 free pages, u64 number at which the next window begins |
 * | index | others | those of the page store |
 */
import { join } from 'node:path'
import { memoryFor } from '../../base/index.js'
import { type KeySpan, type LevelDbInit, levelError, type ScrubbedDb } from '../../leveldb/index.js'
import { bytesOfKey, keyOf, rangeOf, readU64 } from '../machine/index.js'

/** In the directory of the pages. */
const INDEX_DIRECTORY = 'index'
const PAGES = rangeOf('p/')
const COUNTS = bytesOfKey(keyOf('n/'))
const FREE_FACTOR = 2
/** So few take little space, and deleting them takes as long as a few seals. */
const FREE_MIN = 1000
const MIB = 2 ** 20
const PAGES_INIT = { writeBufferSize: 4 * MIB, maxFileSize: 8 * MIB, cacheSize: 4 * MIB }
/** Each time the buffer is full, LevelDB writes most of the index again. */
const indexInit = () => ({ ...PAGES_INIT, writeBufferSize: memoryFor('historyWrites') })
/** Stored pages in one window. They fill about two tables. */
const WINDOW_PAGES = 8192
/** Pages in the windows of one call, for each page that was freed. So a round ends before the free pages have doubled. */
const VISITED_FACTOR = 4
const SYNC = { sync: true } as object

interface Counts {
  /** The number of the next page. */
  next: number
  used: number
  free: number
  /** The number at which the next window begins. */
  window: number
}

/** Changes that are written together. */
export interface PageBatch {
  /** Adds a record to the index. */
  put(key: Uint8Array, value: Uint8Array): void
  /** Deletes a record of the index. */
  del(key: Uint8Array): void
  /** @returns its number */
  addPage(bytes: Uint8Array): number
  replacePage(number: number, bytes: Uint8Array): void
  freePage(number: number): void
  /** Uses a free page again. It must not have been deleted. */
  keepPage(number: number): void
}

export type OpenDb = (path: string, init: LevelDbInit) => Promise<ScrubbedDb>

export class PageFiles {
  readonly #path: string
  readonly #pages: ScrubbedDb
  readonly #index: ScrubbedDb
  #counts: Counts = { next: 1, used: 0, free: 0, window: 0 }

  private constructor(path: string, pages: ScrubbedDb, index: ScrubbedDb) {
    this.#path = path
    this.#pages = pages
    this.#index = index
  }

  /** @throws DATA_LOSS if the files are damaged, RESOURCE_EXHAUSTED if the disk is full */
  static async open(path: string, openDb: OpenDb): Promise<PageFiles> {
    const pages = await openDb(path, PAGES_INIT)
    try {
      const index = await openDb(join(path, INDEX_DIRECTORY), indexInit())
      const files = new PageFiles(path, pages, index)
      await files.#prepare().catch(async (error) => {
        await index.close()
        throw error
      })
      return files
    } catch (error) {
      await pages.close()
      throw levelError(error, path)
    }
  }

  async #prepare(): Promise<void> {
    const counts = this.get(COUNTS)
    if (counts !== undefined) {
      const [next, used, free] = [readU64(counts, 0), readU64(counts, 8), readU64(counts, 16)]
      this.#counts = { next, used, free, window: counts.length > 24 ? readU64(counts, 24) : 0 }
      // A crash can leave pages that the index doesn't know.
      const unknown = { gte: keyOfPage(next), lt: PAGES.lt }
      await this.#pages.verify([unknown])
      if ((await this.#pages.keys({ ...unknown, limit: 1 }).all()).length === 0) return
      await this.#pages.clear(unknown)
      return
    }
    await this.#pages.verify()
    for await (const key of this.#pages.keys(PAGES)) {
      this.#counts.next = readU64(key, 2) + 1
      this.#counts.used++
    }
  }

  /** Reads a record of the index. */
  get(key: Uint8Array): Uint8Array | undefined {
    return this.#read(this.#index, key)
  }

  page(number: number): Uint8Array | undefined {
    return this.#read(this.#pages, keyOfPage(number))
  }

  #read(db: ScrubbedDb, key: Uint8Array): Uint8Array | undefined {
    try {
      db.verifySync(key)
      return db.getSync(key)
    } catch (error) {
      throw levelError(error, this.#path)
    }
  }

  /** Reads records of the index. */
  async rows(range: KeySpan): Promise<[key: Uint8Array, value: Uint8Array][]> {
    await this.#index.verify([range])
    return this.#index.iterator(range).all()
  }

  /** All pages with their numbers, also the free ones. */
  async *pages(): AsyncGenerator<[number: number, bytes: Uint8Array]> {
    await this.#pages.verify()
    for await (const [key, bytes] of this.#pages.iterator(PAGES)) yield [readU64(key, 2), bytes]
  }

  /** Writes all changes or none. They survive power loss once this resolves. */
  async write(fill: (batch: PageBatch) => Promise<void>): Promise<void> {
    const pages = this.#pages.batch()
    const index = this.#index.batch()
    const counts = this.#counts
    try {
      await fill({
        put: (key, value) => void index.put(key, value),
        del: (key) => void index.del(key),
        addPage(bytes) {
          pages.put(keyOfPage(counts.next), bytes)
          counts.used++
          return counts.next++
        },
        replacePage: (number, bytes) => void pages.put(keyOfPage(number), bytes),
        freePage(number) {
          index.put(keyOfFree(number), new Uint8Array(0))
          counts.used--
          counts.free++
        },
        keepPage(number) {
          index.del(keyOfFree(number))
          counts.used++
          counts.free--
        },
      })
      index.put(COUNTS, encodeCounts(counts))
      // In this order, the index never names a page that is not stored.
      if (pages.length > 0) await pages.write(SYNC)
      await index.write(SYNC)
      // The next start deletes the pages that the index doesn't know, so a truncated log must not look like a crash.
      await this.#index.noteLogEnd()
    } catch (error) {
      throw levelError(error, this.#path)
    } finally {
      await Promise.all([pages.close(), index.close()])
    }
  }

  /**
   * Deletes some of the free pages, if there are many.
   *
   * @param freed the number of pages that became free since the last call
   */
  async deleteFree(freed: number, windowPages = WINDOW_PAGES): Promise<void> {
    const counts = this.#counts
    try {
      for (let visited = 0; visited <= VISITED_FACTOR * freed; visited += windowPages) {
        if (counts.free <= Math.max(FREE_MIN, FREE_FACTOR * counts.used)) return
        await this.#deleteInWindow(windowPages)
      }
    } catch (error) {
      throw levelError(error, this.#path)
    }
  }

  async #deleteInWindow(limit: number): Promise<void> {
    const counts = this.#counts
    const from = counts.window
    await this.#pages.verify([keyOfPage(from)])
    const stored = await this.#pages.keys({ gte: keyOfPage(from), lt: PAGES.lt, limit }).all()
    const isLast = stored.length < limit
    const end = isLast ? counts.next : readU64(stored.at(-1)!, 2) + 1
    await this.#pages.verify([{ gte: keyOfPage(from), lt: keyOfPage(end) }])
    const free = (await this.rows({ gte: keyOfFree(from), lt: keyOfFree(end) })).map(([key]) => key)
    // Otherwise LevelDB would write more than it frees.
    const deleted = free.length < stored.length / 2 ? [] : free
    const del = (key: Uint8Array) => ({ type: 'del' as const, key })
    // Writes the newest pages to a table. In one table with the deletions, they would widen the compaction.
    if (deleted.length > 0) await this.#pages.compactRange(PAGES.lt, PAGES.lt)
    await this.#pages.batch(
      deleted.map((key) => del(keyOfPage(readU64(key, 2)))),
      SYNC,
    )
    counts.free -= deleted.length
    counts.window = isLast ? 0 : end
    const put = { type: 'put' as const, key: COUNTS, value: encodeCounts(counts) }
    await this.#index.batch([...deleted.map(del), put], SYNC)
    if (deleted.length > 0) await this.#pages.compactRange(keyOfPage(from), keyOfPage(end))
  }

  /** Deletes everything. */
  async clear(): Promise<void> {
    await Promise.all([this.#index.verify(), this.#pages.verify()])
    await this.#index.clear()
    await this.#pages.clear()
    this.#counts = { next: 1, used: 0, free: 0, window: 0 }
  }

  /** Writes all pages again, so that the files contain no deleted or replaced ones. */
  async compactPages(): Promise<void> {
    // Old tables would also stay on the disk until they are verified.
    await this.#pages.verify()
    await this.#pages.compactRange(PAGES.gte, PAGES.lt)
  }

  async close(): Promise<void> {
    await Promise.all([this.#pages.close(), this.#index.close()])
  }
}

function keyOfPage(number: number): Uint8Array {
  return bytesOfKey(keyOf('p/', number))
}

function keyOfFree(number: number): Uint8Array {
  return bytesOfKey(keyOf('f/', number))
}

function encodeCounts({ next, used, free, window }: Counts): Uint8Array {
  return bytesOfKey(keyOf('', next, used, free, window))
}
