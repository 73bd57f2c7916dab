/**
 * Repairs a large database in place, without copying its intact tables. It only suits a database in which each key is written
 * once, because the salvaged entries move to another level.
 *
 * The readable entries of each corrupt file are written to a new log, which LevelDB replays when it opens the database. A new
 * MANIFEST lists all intact tables in the folder, whether the old one did or not. The corrupt files move to `lost/`. Each step
 * is durable before the next one, and an interrupted repair can be repeated.
 *
 * LevelDB's own `RepairDB` is not used: it parses tables without verifying them, which can end the process.
 */
import { mkdir, readdir, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { renamePath, syncFolder } from '../base/index.js'
import { decodeBatch, encodeBatch, internalKeyOf, type LevelEntry } from './entries.js'
import { fileReader } from './file-reader.js'
import { passGuards } from './guards.js'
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
import { blocksOfTable, isWholeTable, type TableBlock } from './table.js'

const LAST_LEVEL = 6
/** Files that are missing now may return, for example with a disk of a pool. New files skip the numbers that they may have. */
const SKIPPED_FILE_NUMBERS = 1_000_000
/** The same for the sequence numbers of their entries. */
const SKIPPED_SEQUENCES = 2 ** 32

type Row = [key: Buffer, value: Buffer]

export interface RepairOptions {
  /** The numbers of the listed tables that were found corrupt. The other listed ones are not read. */
  corruptTables?: readonly number[]
  /** Returns the rows that can be recognised in a corrupt block by checksums of their own. */
  carveBlock(block: TableBlock): Promise<Row[]>
  /** The same for a part of a batch, whose other parts were in a corrupt block of a log. */
  carveBatch(bytes: Buffer): Row[]
}

/** Where rows may have been lost or regained. Both ends are included, and an undefined one is open. */
export interface ChangedRange {
  first: Buffer | undefined
  last: Buffer | undefined
  /** True for the rows of a file that an earlier repair had to do without. */
  hasReturned?: boolean
}

/**
 * Whether a repaired database has a table that was missing during the repair. LevelDB would delete it, so repair it again.
 * A half-written table is newer than MANIFEST. One that a crash has left after its merge only causes a needless repair.
 */
export function hasReturnedTables({ manifest, names }: LevelFiles): boolean {
  const hasReturned = (number: number) =>
    !manifest.tables.has(number) && number < numberOf(manifest.name)
  return (
    names.includes(LOST_FOLDER) &&
    names.some((name) => TABLE_NAME.test(name) && hasReturned(numberOf(name)))
  )
}

/** Moves the files in `lost/` back, so that the next repair reads them again. @returns whether there were any */
export async function retryLostFiles(path: string): Promise<boolean> {
  const [lost, present] = [await lostFiles(path), await readdir(path)]
  const names = lost.filter((name) => TABLE_NAME.test(name) || LOG_NAME.test(name))
  for (const name of names.filter((each) => !present.includes(each))) {
    await renamePath(join(path, LOST_FOLDER, name), join(path, name))
  }
  return names.length > 0
}

/** Deletes the corrupt files that repairs have kept. */
export async function deleteLostFiles(path: string): Promise<void> {
  for (const name of await lostFiles(path)) await rm(join(path, LOST_FOLDER, name))
}

/**
 * Repairs a closed database. Reads its logs, its corrupt tables, and the tables that MANIFEST doesn't describe.
 *
 * @throws the errors of the file system. The database then still has all its files, some of them perhaps in `lost/`
 */
export async function repairLevel(path: string, options: RepairOptions): Promise<ChangedRange[]> {
  await passGuards(path)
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
    // The newest rows were in the logs, which may have lost their ends or be missing.
    const newest = this.#tables.map(({ first }) => first).sort(Buffer.compare)
    this.#changed.push({ first: newest.at(-1), last: undefined })
    for (const name of missing) {
      const table = manifest.tables.get(numberOf(name))
      if (table !== undefined) this.#changed.push({ first: table.first, last: table.last })
    }
    for (const name of names.filter((each) => LOG_NAME.test(each))) await this.#addLog(name)
    // MANIFEST must name a log that exists.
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
    if (head !== undefined && tail !== undefined && isWholeTable(file)) {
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

  /** Carved rows have lost their sequence numbers. They get 0, so that any deletion of their keys stays valid. */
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

/** The first and the last block of a table don't know the table's own bounds. */
function withinKeys(block: TableBlock, table: ListedTable | undefined): TableBlock {
  if (table === undefined) return block
  const upTo = Buffer.compare(block.upTo, table.last) < 0 ? block.upTo : table.last
  return { ...block, after: block.after.length > 0 ? block.after : table.first, upTo }
}

/** Only level 0 may have tables that overlap. All others go to the last level, from which LevelDB never has to move them. */
function withLevels(tables: readonly ListedTable[]): Map<number, ListedTable> {
  const overlapping = overlappingTables(tables)
  return new Map(
    tables.map((table) => [
      table.number,
      { ...table, level: overlapping.has(table) ? 0 : LAST_LEVEL },
    ]),
  )
}

/** The tables whose range of keys overlaps that of another one. LevelDB may merge them at any time. */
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
