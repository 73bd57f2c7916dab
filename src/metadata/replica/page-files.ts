/**
 * The files of a page store, which are two LevelDB databases. The first contains only pages, keyed
 * by increasing numbers. LevelDB writes such records just twice, to its log and to a table, and
 * never has to merge the tables. The second, the index, is keyed by hashes, so its tables are
 * merged repeatedly, but they are small.
 *
 * Deleting even a few pages makes LevelDB rewrite most of the others. Pages are therefore only
 * marked as free at first, and are deleted once there are more than twice as many free pages as
 * used ones. Deletion proceeds one window of page numbers at a time, so that no single seal
 * rewrites all pages.
 *
 * | database | key | value |
 * |---|---|---|
 * | pages | `p/` number | a page |
 * | index | `f/` number | empty; marks the page as free |
 * | index | `n/` | u64 next page number, u64 pages in use, u64 free pages, u64 page number at which the next window starts |
 * | index | others | the records of the page store |
 */
import { join } from 'node:path'
import { memoryFor } from '../../base/index.js'
import { type KeySpan, type LevelDbInit, levelError, type ScrubbedDb } from '../../leveldb/index.js'
import { bytesOfKey, keyOf, rangeOf, readU64 } from '../state-machine/index.js'

/** Name of the index database's directory, which is inside the pages directory. */
const INDEX_DIRECTORY = 'index'
const PAGES = rangeOf('p/')
const COUNTS = bytesOfKey(keyOf('n/'))
const FREE_FACTOR = 2
/**
 * Free pages are not deleted until there are more than this many. They take little space, and
 * deleting them costs as much as a few seals.
 */
const FREE_MIN = 1000
const MIB = 2 ** 20
const PAGES_INIT = { writeBufferSize: 4 * MIB, maxFileSize: 8 * MIB, cacheSize: 4 * MIB }
/**
 * Returns the index database's options. Its write buffer is sized separately, because LevelDB
 * rewrites most of the index each time the buffer fills up.
 */
const indexInit = () => ({ ...PAGES_INIT, writeBufferSize: memoryFor('historyWrites') })
/** Number of stored pages in one deletion window, which corresponds to about two tables. */
const WINDOW_PAGES = 8192
/**
 * Number of pages that `deleteFree` scans for each page that was freed. At this rate, it scans the
 * whole database before the number of free pages has doubled.
 */
const VISITED_FACTOR = 4
const SYNC = { sync: true } as object

interface Counts {
  /** The number to assign to the next new page. */
  next: number
  used: number
  free: number
  /** The page number at which the next deletion window starts. */
  window: number
}

/** A set of changes to the pages and the index that are written atomically. */
export interface PageBatch {
  /** Adds a record to the index. */
  put(key: Uint8Array, value: Uint8Array): void
  /** Deletes a record from the index. */
  del(key: Uint8Array): void
  /**
   * Adds a page.
   *
   * @returns the number assigned to the page
   */
  addPage(bytes: Uint8Array): number
  replacePage(number: number, bytes: Uint8Array): void
  freePage(number: number): void
  /** Marks a free page as used again. The page must not have been deleted yet. */
  keepPage(number: number): void
}

export type OpenDb = (path: string, init: LevelDbInit) => Promise<ScrubbedDb>

/**
 * Stores numbered pages and their index in two LevelDB databases, and reclaims the space of free
 * pages incrementally.
 */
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

  /**
   * Opens both databases, and deletes any unindexed pages that a crash left behind.
   *
   * @throws DATA_LOSS if the files are corrupt
   * @throws RESOURCE_EXHAUSTED if the disk is full
   */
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
      // A crash can leave pages that are not in the index.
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

  /** Returns a record from the index, or undefined if the key doesn't exist. */
  get(key: Uint8Array): Uint8Array | undefined {
    return this.#read(this.#index, key)
  }

  /** Returns the stored bytes of the page with this number, or undefined if it doesn't exist. */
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

  /** Returns all index records in a key range. */
  async rows(range: KeySpan): Promise<[key: Uint8Array, value: Uint8Array][]> {
    await this.#index.verify([range])
    return this.#index.iterator(range).all()
  }

  /** Yields all stored pages with their numbers, including free pages. */
  async *pages(): AsyncGenerator<[number: number, bytes: Uint8Array]> {
    await this.#pages.verify()
    for await (const [key, bytes] of this.#pages.iterator(PAGES)) yield [readU64(key, 2), bytes]
  }

  /**
   * Atomically writes the changes that `fill` adds to the batch. They survive power loss once the
   * promise resolves.
   */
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
      // Write the pages first, so that the index never references a page that is not stored.
      if (pages.length > 0) await pages.write(SYNC)
      await index.write(SYNC)
      // The next start deletes all pages that are not in the index, so a truncated log must be
      // distinguishable from a crash.
      await this.#index.noteLogEnd()
    } catch (error) {
      throw levelError(error, this.#path)
    } finally {
      await Promise.all([pages.close(), index.close()])
    }
  }

  /**
   * Deletes some of the free pages if enough of them have accumulated.
   *
   * @param freed the number of pages that were freed since the last call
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
    // Skip a window that is less than half free, because LevelDB would rewrite more than it frees.
    const deleted = free.length < stored.length / 2 ? [] : free
    const del = (key: Uint8Array) => ({ type: 'del' as const, key })
    // Flush the newest pages to a table first. If they shared a table with the deletions, they
    // would widen the compaction.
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

  /** Deletes all pages and all index records. */
  async clear(): Promise<void> {
    await Promise.all([this.#index.verify(), this.#pages.verify()])
    await this.#index.clear()
    await this.#pages.clear()
    this.#counts = { next: 1, used: 0, free: 0, window: 0 }
  }

  /**
   * Compacts the pages database, so that its files no longer contain any deleted or replaced pages.
   */
  async compactPages(): Promise<void> {
    // Verify first, because obsolete tables stay on disk until they have been verified.
    await this.#pages.verify()
    await this.#pages.compactRange(PAGES.gte, PAGES.lt)
  }

  /** Closes both databases. */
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
