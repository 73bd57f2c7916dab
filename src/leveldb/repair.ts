/**
 * Repairs a large database in place, without copying its intact tables. This is only safe for a
 * database in which each key is written once, because salvaged entries move to a different level.
 *
 * The readable entries of each corrupt file are written to a new log, which LevelDB replays when it
 * opens the database. A new MANIFEST lists every intact table in the folder, whether or not the old
 * one did. The corrupt files are moved to `lost/`. Each step is durable before the next one starts,
 * and an interrupted repair can be run again.
 *
 * We don't use LevelDB's own `RepairDB`, because it parses tables without verifying them, which can
 * crash the process.
 */
import { mkdir, readdir, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { renamePath, syncFolder } from '../base/index.js'
import { decodeBatch, encodeBatch, internalKeyOf, type LevelEntry } from './entries.js'
import { fileReader } from './file-reader.js'
import { runGuards } from './guards.js'
import { completeRecords, encodeLevelLog, readLevelLog } from './log-format.js'
import {
  encodeManifest,
  fileNameOf,
  type ListedTable,
  LOG_NAME,
  numberOf,
  TABLE_NAME,
} from './manifest.js'
import { type LevelFiles, LOST_FOLDER, lostFiles, scanLevel } from './scan.js'
import { blocksOfTable, isIntactTable, type TableBlock } from './table.js'

const LAST_LEVEL = 6
/**
 * Number of file numbers that a repair skips, so that new files can't collide with missing files
 * that reappear later, for example when a disk returns to its pool.
 */
const SKIPPED_FILE_NUMBERS = 1_000_000
/**
 * Number of sequence numbers that a repair skips, so that new entries can't collide with entries in
 * missing files that reappear later.
 */
const SKIPPED_SEQUENCES = 2 ** 32

type Row = [key: Buffer, value: Buffer]

export interface RepairOptions {
  /**
   * File numbers of the tables in MANIFEST that are known to be corrupt. The other tables in
   * MANIFEST are not read.
   */
  corruptTables?: readonly number[]
  /** Recovers the rows in a corrupt table block that can be identified by their own checksums. */
  carveBlock(block: TableBlock): Promise<Row[]>
  /** Recovers rows from a partial write batch whose other parts were in a corrupt log block. */
  carveBatch(bytes: Buffer): Row[]
}

/**
 * A key range in which a repair may have lost or recovered rows. Both bounds are inclusive, and
 * undefined means unbounded.
 */
export interface ChangedRange {
  first: Buffer | undefined
  last: Buffer | undefined
  /**
   * True if the rows come from a file that was unavailable during an earlier repair and has
   * reappeared.
   */
  hasReturned?: boolean
}

/**
 * Checks whether a repaired database contains a table that was missing during the repair and has
 * since reappeared. If so, the database must be repaired again, because LevelDB would delete that
 * table.
 *
 * Half-written tables don't match, because they are newer than MANIFEST. A table that a crash left
 * behind after its compaction can match, but that only causes an unnecessary repair.
 */
export function hasReturnedTables({ manifest, names }: LevelFiles): boolean {
  const hasReturned = (number: number) =>
    !manifest.tables.has(number) && number < numberOf(manifest.name)
  return (
    names.includes(LOST_FOLDER) &&
    names.some((name) => TABLE_NAME.test(name) && hasReturned(numberOf(name)))
  )
}

/**
 * Moves the files in `lost/` back into the database folder, so that the next repair tries to read
 * them again.
 *
 * @returns whether `lost/` contained any tables or logs
 */
export async function retryLostFiles(path: string): Promise<boolean> {
  const [lost, present] = [await lostFiles(path), await readdir(path)]
  const names = lost.filter((name) => TABLE_NAME.test(name) || LOG_NAME.test(name))
  for (const name of names.filter((each) => !present.includes(each))) {
    await renamePath(join(path, LOST_FOLDER, name), join(path, name))
  }
  return names.length > 0
}

/** Deletes the corrupt files that earlier repairs moved to `lost/`. */
export async function deleteLostFiles(path: string): Promise<void> {
  for (const name of await lostFiles(path)) await rm(join(path, LOST_FOLDER, name))
}

/**
 * Repairs a closed database in place, and returns the key ranges that may have changed. It reads
 * the logs, the corrupt tables, and any tables that MANIFEST doesn't list.
 *
 * @throws file system errors. The database then still has all its files, though some may have been
 *   moved to `lost/`
 */
export async function repairLevel(path: string, options: RepairOptions): Promise<ChangedRange[]> {
  await runGuards(path)
  return new Repair(path, await scanLevel(path), options).run()
}

class Repair {
  readonly #path: string
  readonly #files: LevelFiles
  readonly #options: RepairOptions
  readonly #read = fileReader()
  readonly #tables: ListedTable[] = []
  readonly #logs: number[] = []
  readonly #corrupt: string[] = []
  readonly #changed: ChangedRange[] = []
  #nextFile: number
  #lastSequence: number

  constructor(path: string, files: LevelFiles, options: RepairOptions) {
    this.#path = path
    this.#files = files
    this.#options = options
    const numbers = files.names.map(numberOf).filter(Number.isSafeInteger)
    const highest = numbers.reduce((a, b) => Math.max(a, b), files.manifest.nextFile)
    this.#nextFile = highest + SKIPPED_FILE_NUMBERS
    this.#lastSequence = files.manifest.lastSequence
  }

  async run(): Promise<ChangedRange[]> {
    const { manifest, names, missing } = this.#files
    for (const name of names.filter((each) => TABLE_NAME.test(each))) await this.#addTable(name)
    // The newest rows were in the logs, which may be truncated or missing.
    const newest = this.#tables.map(({ first }) => first).sort(Buffer.compare)
    this.#changed.push({ first: newest.at(-1), last: undefined })
    for (const name of missing) {
      const table = manifest.tables.get(numberOf(name))
      if (table !== undefined) this.#changed.push({ first: table.first, last: table.last })
    }
    for (const name of names.filter((each) => LOG_NAME.test(each))) await this.#addLog(name)
    // MANIFEST must refer to a log that exists, so write an empty one.
    await this.#writeLog([])
    const name = `MANIFEST-${this.#nextFile++}`
    const version = {
      tables: withLevels(this.#tables),
      log: Math.min(...this.#logs),
      nextFile: this.#nextFile,
      lastSequence: this.#lastSequence + SKIPPED_SEQUENCES,
    }
    await this.#write(name, encodeManifest(version))
    const lost = join(this.#path, LOST_FOLDER)
    await mkdir(lost, { recursive: true })
    for (const each of this.#corrupt) await renamePath(join(this.#path, each), join(lost, each))
    await syncFolder(lost)
    await this.#write('CURRENT', Buffer.from(`${name}\n`))
    return this.#changed
  }

  async #addTable(name: string): Promise<void> {
    const number = numberOf(name)
    const listed = this.#files.manifest.tables.get(number)
    if (listed !== undefined && !this.#options.corruptTables?.includes(number)) {
      this.#tables.push(listed)
      return
    }
    const file = await this.#read(join(this.#path, name))
    const blocks = [...blocksOfTable(file)]
    const entries = blocks.flatMap((block) => block.entries ?? [])
    this.#noteSequences(entries)
    const hasReturned = listed === undefined && this.#wasRepaired
    const [head, tail] = [entries[0], entries.at(-1)]
    if (head !== undefined && tail !== undefined && isIntactTable(file)) {
      const [first, last] = [Buffer.from(head.key), Buffer.from(tail.key)]
      const [smallest, largest] = [internalKeyOf(head), internalKeyOf(tail)]
      this.#tables.push({ number, level: 0, bytes: file.length, first, last, smallest, largest })
      if (hasReturned) this.#changed.push({ first, last, hasReturned })
      return
    }
    const carved: Row[] = []
    for (const block of blocks) {
      if (block.entries === undefined)
        carved.push(...(await this.#options.carveBlock(withinKeys(block, listed))))
    }
    if (listed !== undefined) this.#changed.push({ first: listed.first, last: listed.last })
    else this.#noteChanged(entries, carved, hasReturned)
    await this.#replace(name, entries, carved)
  }

  async #addLog(name: string): Promise<void> {
    const log = readLevelLog(await this.#read(join(this.#path, name)))
    const entries = completeRecords(log).flatMap(decodeBatch)
    this.#noteSequences(entries)
    const carved = log.records
      .filter(({ isComplete }) => !isComplete)
      .flatMap(({ fragments }) => this.#options.carveBatch(Buffer.concat(fragments)))
    const isIntact = log.corruptAt === undefined && carved.length === 0
    if (isIntact) this.#logs.push(numberOf(name))
    else await this.#replace(name, entries, carved)
    this.#noteChanged(entries, carved, this.#wasRepaired)
  }

  get #wasRepaired(): boolean {
    return this.#files.names.includes(LOST_FOLDER)
  }

  #noteChanged(entries: readonly LevelEntry[], carved: readonly Row[], hasReturned: boolean): void {
    const keys = [...entries.map(({ key }) => key), ...carved.map(([key]) => key)]
    const [first, last] = [keys.sort(Buffer.compare)[0], keys.at(-1)]
    if (first === undefined || last === undefined) return
    this.#changed.push({ first: Buffer.from(first), last: Buffer.from(last), hasReturned })
  }

  #noteSequences(entries: readonly LevelEntry[]): void {
    for (const { sequence } of entries) this.#lastSequence = Math.max(this.#lastSequence, sequence)
  }

  /**
   * Writes the salvaged rows of a corrupt file to a new log, and marks the file to be moved to
   * `lost/`. Carved rows have lost their sequence numbers and are assigned 0, so that any deletion
   * of their keys still takes precedence.
   */
  async #replace(name: string, entries: readonly LevelEntry[], carved: Row[]): Promise<void> {
    // LevelDB doesn't accept the same key and sequence number twice in one log.
    const rows = new Map(carved.map(([key, value]) => [key.toString('latin1'), { key, value }]))
    const all = [...entries, ...[...rows.values()].map((row) => ({ ...row, sequence: 0 }))]
    await this.#writeLog(all)
    this.#corrupt.push(name)
  }

  async #writeLog(entries: readonly LevelEntry[]): Promise<void> {
    const number = this.#nextFile++
    await this.#write(fileNameOf(number, 'log'), encodeLevelLog(entries.map(encodeBatch)))
    this.#logs.push(number)
  }

  async #write(name: string, content: Buffer): Promise<void> {
    const aside = join(this.#path, 'REPAIR')
    await writeFile(aside, content, { flush: true }).catch(async (error) => {
      await rm(aside, { force: true })
      throw error
    })
    await renamePath(aside, join(this.#path, name))
    await syncFolder(this.#path)
  }
}

/**
 * Narrows a block's key range to that of its table, because the index gives only loose bounds for
 * the first and last block.
 */
function withinKeys(block: TableBlock, table: ListedTable | undefined): TableBlock {
  if (table === undefined) return block
  const upTo = Buffer.compare(block.upTo, table.last) < 0 ? block.upTo : table.last
  return { ...block, after: block.after.length > 0 ? block.after : table.first, upTo }
}

/**
 * Assigns a level to each table. Overlapping tables go to level 0, the only level that allows
 * overlap. All others go to the last level, from which LevelDB never has to move them.
 */
function withLevels(tables: readonly ListedTable[]): Map<number, ListedTable> {
  const overlapping = overlappingTables(tables)
  return new Map(
    tables.map((table) => [
      table.number,
      { ...table, level: overlapping.has(table) ? 0 : LAST_LEVEL },
    ]),
  )
}

/**
 * Returns the tables whose key range overlaps another table's. LevelDB may compact these tables at
 * any time.
 */
export function overlappingTables<T extends ListedTable>(tables: readonly T[]): Set<T> {
  const found = new Set<T>()
  let widest: T | undefined
  for (const table of tables.toSorted((a, b) => Buffer.compare(a.first, b.first))) {
    if (widest !== undefined && Buffer.compare(table.first, widest.last) <= 0)
      found.add(widest).add(table)
    if (widest === undefined || Buffer.compare(table.last, widest.last) > 0) widest = table
  }
  return found
}
