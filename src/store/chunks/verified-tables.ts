/**
 * Verifies the tables of a volume before LevelDB gets to read them.
 *
 * Chunks are read without LevelDB, so it reads a table only to list keys, to delete them, or to merge tables that overlap.
 * A corrupt table could then hide keys, or end the process. A volume has up to 32 GiB, so only the tables that the next
 * operation can reach are verified.
 */
import { join } from 'node:path'
import {
  corruptDatabase,
  fileNameOf,
  fileReader,
  isWholeTable,
  type ListedTable,
  listTables,
  overlappingTables,
} from '../../leveldb/index.js'
import { type SequenceRange, sequenceOfKey } from './keys.js'

/** Long enough for a reclaim to list a range and then clear it, without reading its tables twice. */
const VALID_MS = 10 * 60_000

/** The methods throw DATA_LOSS if a table or MANIFEST is corrupt or missing, and the errors of the file system. */
export class VerifiedTables {
  readonly #path: string
  /** The monotonic times at which tables were verified, by their numbers. */
  readonly #verifiedMs = new Map<number, number>()
  /** The numbers of the tables that have failed, for the repair. */
  readonly corrupt = new Set<number>()

  constructor(path: string) {
    this.#path = path
  }

  /** Verifies what LevelDB may read on its own once it is open. The newest table may overlap the records in the log. */
  forOpening(tables: readonly ListedTable[]): Promise<void> {
    const [newest] = tables.toSorted((a, b) => Buffer.compare(b.last, a.last))
    return this.#verify([...mergeable(tables), ...(newest ? [newest] : [])])
  }

  /** Verifies what LevelDB reads to list or compact a range. An iterator also stops at the next table of each level. */
  async forRange({ from, to }: SequenceRange): Promise<void> {
    const tables = await this.#sorted()
    const later = tables.filter(({ first }) => sequenceOfKey(first) >= to)
    const next = new Map(later.toReversed().map((table) => [table.level, table]))
    const within = tables.filter(
      ({ first, last }) => sequenceOfKey(first) < to && sequenceOfKey(last) >= from,
    )
    await this.#verify([...mergeable(tables), ...within, ...next.values()])
  }

  /** The end of the first table that has this sequence or a later one. Undefined if there is none. */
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
        // Otherwise LevelDB has merged it meanwhile.
        if ((await listTables(this.#path)).has(number)) faults.push(`its file ${name} is missing`)
      })
      if (!file) continue
      if (isWholeTable(file)) this.#verifiedMs.set(number, performance.now())
      else {
        this.corrupt.add(number)
        faults.push(name)
      }
    }
    if (faults.length > 0) throw corruptDatabase(this.#path, faults.join(', '))
  }
}

/** The tables that a background compaction may read. It only renames all others. */
function mergeable(tables: readonly ListedTable[]): ListedTable[] {
  return [...overlappingTables(tables), ...tables.filter(({ level }) => level === 0)]
}
