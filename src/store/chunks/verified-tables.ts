/**
 * Verifies the tables of a volume before LevelDB reads them.
 *
 * Chunks are read without LevelDB, so LevelDB reads a table only to list keys, delete keys, or
 * compact overlapping tables. A corrupt table could then hide keys or crash the process. A volume
 * holds up to 32 GiB, so only the tables that the next operation can touch are verified.
 */
import { join } from 'node:path'
import {
  corruptDatabase,
  fileNameOf,
  fileReader,
  isIntactTable,
  type ListedTable,
  listTables,
  overlappingTables,
} from '../../leveldb/index.js'
import { type SequenceRange, sequenceOfKey } from './keys.js'

/**
 * How long a table's verification stays valid. It is long enough for a reclaim to list and then
 * clear a range without verifying its tables twice.
 */
const VALID_MS = 10 * 60_000

/**
 * Verifies the tables of one volume on demand and caches the results. Its methods throw DATA_LOSS
 * if a table or MANIFEST is corrupt or missing, and pass other file system errors through.
 */
export class VerifiedTables {
  readonly #path: string
  /** Monotonic time of each table's last verification, keyed by file number. */
  readonly #verifiedMs = new Map<number, number>()
  /** File numbers of the tables that failed verification, which the next repair salvages. */
  readonly corrupt = new Set<number>()

  constructor(path: string) {
    this.#path = path
  }

  /**
   * Verifies the tables that LevelDB may read on its own once it is open. This includes the newest
   * table, which may overlap the records in LevelDB's log.
   */
  forOpening(tables: readonly ListedTable[]): Promise<void> {
    const [newest] = tables.toSorted((a, b) => Buffer.compare(b.last, a.last))
    return this.#verify([...mergeable(tables), ...(newest ? [newest] : [])])
  }

  /**
   * Verifies the tables that LevelDB reads to list or compact a range. This includes the next table
   * on each level, because an iterator also reads that one.
   */
  async forRange({ from, to }: SequenceRange): Promise<void> {
    const tables = await this.#sorted()
    const later = tables.filter(({ first }) => sequenceOfKey(first) >= to)
    const next = new Map(later.toReversed().map((table) => [table.level, table]))
    const within = tables.filter(
      ({ first, last }) => sequenceOfKey(first) < to && sequenceOfKey(last) >= from,
    )
    await this.#verify([...mergeable(tables), ...within, ...next.values()])
  }

  /**
   * Returns the exclusive end of the first table that contains `sequence` or a higher sequence
   * number, or undefined if there is no such table.
   */
  async endOfTable(sequence: number): Promise<number | undefined> {
    const table = (await this.#sorted()).find(({ last }) => sequenceOfKey(last) >= sequence)
    return table && sequenceOfKey(table.last) + 1
  }

  async #sorted(): Promise<ListedTable[]> {
    const tables = [...(await listTables(this.#path)).values()]
    return tables.sort((a, b) => Buffer.compare(a.first, b.first))
  }

  async #verify(tables: readonly ListedTable[]): Promise<void> {
    const read = fileReader()
    for (const [number, atMs] of this.#verifiedMs) {
      if (performance.now() - atMs > VALID_MS) this.#verifiedMs.delete(number)
    }
    const faults: string[] = []
    for (const { number } of new Set(tables)) {
      if (this.#verifiedMs.has(number)) continue
      const name = fileNameOf(number, 'ldb')
      const file = await read(join(this.#path, name)).catch(async (error) => {
        if (error.code !== 'ENOENT') throw error
        // If MANIFEST no longer lists the table, LevelDB has compacted it in the meantime.
        if ((await listTables(this.#path)).has(number)) faults.push(`its file ${name} is missing`)
      })
      if (!file) continue
      if (isIntactTable(file)) this.#verifiedMs.set(number, performance.now())
      else {
        this.corrupt.add(number)
        faults.push(name)
      }
    }
    if (faults.length > 0) throw corruptDatabase(this.#path, faults.join(', '))
  }
}

/**
 * Returns the tables that a background compaction may read. LevelDB moves all other tables between
 * levels without reading them.
 */
function mergeable(tables: readonly ListedTable[]): ListedTable[] {
  return [...overlappingTables(tables), ...tables.filter(({ level }) => level === 0)]
}
