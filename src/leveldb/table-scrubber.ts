/**
 * Checks the tables of open databases little by little, so that a start doesn't have to read them all. See
 * docs/decisions/0127-starts-seals-and-joins.md.
 */
import { link, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import {
  type AbortOptions,
  type Clock,
  DAY_MS,
  DISK_REST_MS,
  DpsError,
  HOUR_MS,
  PacedWorker,
  type PacedWorkerComponents,
  SerialQueue,
  untilMultipleOf,
} from '../base/index.js'
import { type LevelDb, type LevelDbInit, levelDb, openLevel } from './database.js'
import { damagedLevelFiles, fileReader, type LiveTable, liveTables } from './scan.js'
import { isWholeTable } from './table.js'

/** The keys from `gte` up to, but without, `lt`. */
export interface KeySpan {
  gte: Uint8Array
  lt: Uint8Array
}

export type ScrubbedDb = LevelDb & Scrubbed

export interface Scrubbed {
  /**
   * Makes sure that the tables with these keys were checked or written since the database was opened. Each is read once.
   * Call it before anything is destroyed because of what was read: a damaged table can hide a record without an error.
   *
   * @param spans @default all keys
   * @throws DATA_LOSS if any table is known to be damaged, UNAVAILABLE if one of these can't be read
   */
  checkTables(spans?: readonly KeySpan[]): Promise<void>
}

/**
 * Opens a database after a check of its files, because LevelDB hides damage in its logs, and a damaged table can end
 * the process.
 *
 * @param onDamage called at most once, if a table turns out to be damaged while the database is open
 * @throws DATA_LOSS, and the other errors of `levelError`
 */
export type OpenChecked = (
  path: string,
  init: LevelDbInit,
  onDamage: (error: DpsError) => void,
) => Promise<ScrubbedDb>

/** Reads all files first. For commands that read the whole database anyway. */
export const openFullyChecked: OpenChecked = async (path, init) => {
  const { logs, tables } = await damagedLevelFiles(path)
  const [where] = [...tables, ...logs]
  if (where !== undefined) throw damaged(path, where)
  const db = await openLevel(() => levelDb(path, init), path)
  return Object.assign(db, { checkTables: async () => {} })
}

export interface CheckOptions extends AbortOptions {
  /** Leaves out the tables without these keys. @default all keys */
  spans?: readonly KeySpan[]
}

export interface TableScrubberComponents extends PacedWorkerComponents {
  clock: Clock
}

export interface TableScrubberInit {
  /** Names the worker. */
  name: string
  /** Called if a table can't be read. */
  onError?(error: unknown): void
  /** Bytes of one database that a start checks, and one step in the background. @default 16 MiB */
  stepBytes?: number
  /**
   * Whether the databases can be replaced now without a loss. Only then is a table with a bad sector treated as damaged.
   * @default false
   */
  isReplaceable?(): boolean | Promise<boolean>
}

/** Time in which each table is checked once. */
const PERIOD_MS = 7 * DAY_MS
/** A node that was off catches up after this time. */
const FIRST_STEP_MS = 60_000
const SHARE = 0.1
/** A table has a bad sector if each read of it has failed for this long, while its disk works. */
const BAD_SECTOR_MS = HOUR_MS
/** After so many crashes in a row, a table may be their cause. */
const CRASHES_SUSPECT = 2
/** With each further crash, the start checks this many times more. */
const CRASH_FACTOR = 4
/** In the directory of the database. LevelDB ignores it. */
const PROGRESS_FILE = 'SCRUB'
/**
 * The ending of a hard link to a table that is not checked yet. LevelDB may merge a damaged table into one that looks
 * whole, and delete it. The link keeps it for its check.
 */
const UNCHECKED = '.unchecked'
/** A start checks this many merged tables, and the first step the others. LevelDB may have merged all of its tables. */
const MERGED_AT_START_MAX = 16
const ALL_KEYS = { first: new Uint8Array(0), last: Uint8Array.of(0xff) }
const NEWEST = Number.MAX_SAFE_INTEGER

export class TableScrubber {
  readonly #clock: Clock
  readonly #init: ScrubInit
  readonly #worker: PacedWorker
  readonly #scrubs = new Set<Scrub>()

  constructor(
    components: TableScrubberComponents,
    { stepBytes = 16 * 2 ** 20, isReplaceable = () => false, ...init }: TableScrubberInit,
  ) {
    this.#clock = components.clock
    this.#init = { stepBytes, isReplaceable }
    this.#worker = new PacedWorker(components, () => this.#step(), {
      ...init,
      share: SHARE,
      retryMinMs: DISK_REST_MS,
    })
  }

  start(): void {
    const isHurried = [...this.#scrubs].some((scrub) => scrub.isHurried)
    this.#worker.start(isHurried ? 0 : FIRST_STEP_MS)
  }

  stop(): Promise<void> {
    return this.#worker.stop()
  }

  /** Checks the logs, MANIFEST and the next few tables. The others follow until the database is closed. See {@link OpenChecked}. */
  open(...[path, init, onDamage]: Parameters<OpenChecked>): Promise<ScrubbedDb> {
    return this.openWith(path, () => openLevel(() => levelDb(path, init), path), onDamage)
  }

  /** Like {@link open}, for another kind of database. */
  async openWith<DB extends Pick<LevelDb, 'attachResource'>>(
    path: string,
    open: () => Promise<DB>,
    onDamage: (error: DpsError) => void,
  ): Promise<DB & Scrubbed> {
    const { logs } = await damagedLevelFiles(path, { skipsTables: true })
    const scrub = new Scrub(path, this.#clock, this.#init)
    const where = logs[0] ?? (await scrub.begin())
    if (where !== undefined) throw damaged(path, where)
    const close = () => {
      this.#scrubs.delete(scrub)
      return scrub.end()
    }
    const db = await open().catch(async (error) => {
      await close()
      throw error
    })
    db.attachResource({ close, [Symbol.asyncDispose]: close })
    scrub.onDamage = (error) => {
      if (this.#scrubs.delete(scrub)) onDamage(error)
    }
    this.#scrubs.add(scrub)
    if (scrub.isHurried) this.#worker.wake()
    return Object.assign(db, { checkTables: scrub.checkOnce.bind(scrub) })
  }

  /**
   * Reads the tables of the open databases now, and those that were merged before their check.
   *
   * @throws the first DATA_LOSS or UNAVAILABLE, after the last database
   */
  async checkAll(options: CheckOptions = {}): Promise<void> {
    const failures: unknown[] = []
    for (const scrub of [...this.#scrubs]) {
      await scrub.checkAgain(options).catch((error) => failures.push(error))
    }
    if (failures.length > 0) throw failures[0]
  }

  async #step(): Promise<number> {
    let hasMore = false
    for (const scrub of this.#scrubs) {
      try {
        const { isDone } = await scrub.step()
        hasMore ||= !isDone
      } catch (error) {
        // It must not keep the other databases from being checked.
        scrub.failure = error
      }
    }
    if (hasMore) return 0
    const failures = [...this.#scrubs].flatMap((scrub) => scrub.takeFailure() ?? [])
    if (failures.length > 0) throw failures[0]
    return untilMultipleOf(DISK_REST_MS, this.#clock)
  }
}

type ScrubInit = Required<Pick<TableScrubberInit, 'stepBytes' | 'isReplaceable'>>

interface Progress {
  /** A pass goes from the newest table to the oldest. It continues below the table with this number. */
  below: number
  /** The checks that were due until this time are done. Milliseconds since the epoch. */
  doneUntilMs: number
  /** True in the file that a crash leaves. */
  isOpen: boolean
  /** Crashes since the database was last closed, or a pass has ended after them. */
  crashes: number
}

interface Checked {
  /** The name of a damaged table. The next check begins with it again. */
  where?: string
  /** True if nothing more is due now. */
  isDone: boolean
}

/** The passes over one database. */
class Scrub {
  readonly path: string
  readonly #clock: Clock
  readonly #stepBytes: number
  readonly #isReplaceable: ScrubInit['isReplaceable']
  readonly #queue = new SerialQueue()
  #progress: Progress
  /** The tables from before the start that were not read since, by their numbers. */
  readonly #unchecked = new Map<number, LiveTable>()
  /** The tables whose last reads have failed with an I/O error, by their numbers. */
  readonly #unreadable = new Map<number, { table: LiveTable; sinceMs: number }>()
  #damage: DpsError | undefined
  onDamage: (error: DpsError) => void = () => {}
  /** An error of the passes that was not reported yet. */
  failure: unknown

  constructor(path: string, clock: Clock, { stepBytes, isReplaceable }: ScrubInit) {
    this.path = path
    this.#clock = clock
    this.#stepBytes = stepBytes
    this.#isReplaceable = isReplaceable
    this.#progress = { below: NEWEST, doneUntilMs: clock.now(), isOpen: false, crashes: 0 }
  }

  /** True while a whole pass is due at once. */
  get isHurried(): boolean {
    return this.#progress.crashes >= CRASHES_SUSPECT
  }

  /**
   * Call it before LevelDB opens the files. Nothing tells a damaged table from `kill -9` or a power cut. So after
   * repeated crashes a pass runs at once, and if the process keeps ending before it does, the starts take it over.
   *
   * @returns the name of a damaged table
   */
  async begin(): Promise<string | undefined> {
    for (const table of await liveTables(this.path)) this.#unchecked.set(table.number, table)
    const before = { ...this.#progress, ...(await this.#load()) }
    const crashes = before.isOpen ? before.crashes + 1 : 0
    const below = crashes === CRASHES_SUSPECT ? NEWEST : before.below
    this.#progress = { ...before, below, crashes, isOpen: true }
    const bytes = this.#stepBytes * CRASH_FACTOR ** Math.max(0, crashes - CRASHES_SUSPECT)
    const where = (await this.#check(bytes, () => true)).where ?? (await this.#linkUnchecked())
    if (where === undefined) await this.#save()
    return where
  }

  /** Tables that can't be linked, for example on exFAT, are checked now. @returns the name of a damaged one */
  async #linkUnchecked(): Promise<string | undefined> {
    const names = await readdir(this.path).catch((): string[] => [])
    const linked = new Set(names.filter((name) => name.endsWith(UNCHECKED)))
    const read = fileReader()
    for (const table of this.#unchecked.values()) {
      if (linked.delete(table.name + UNCHECKED)) continue
      const path = join(this.path, table.name)
      const isSafe = await link(path, path + UNCHECKED).then(
        () => true,
        () => this.#mayBeWhole(table, read),
      )
      if (!isSafe) return table.name
    }
    // The others were merged before this start. Opening may need the space of some.
    for (const [at, each] of [...linked].entries()) {
      const [name, number] = [each.slice(0, -UNCHECKED.length), Number.parseInt(each, 10)]
      const table = { name, number, bytes: 0, ...ALL_KEYS }
      this.#unchecked.set(number, table)
      if (at < MERGED_AT_START_MAX && !(await this.#mayBeWhole(table, read))) return name
    }
    return undefined
  }

  /** Checks the tables that LevelDB has merged, so that their links free their space. */
  async #checkMerged(): Promise<void> {
    if (this.#unchecked.size === 0) return
    const live = new Set((await liveTables(this.path)).map(({ number }) => number))
    const read = fileReader()
    for (const table of this.#unchecked.values()) {
      if (!live.has(table.number)) await this.#mayBeWhole(table, read)
    }
  }

  /** Reads the tables again that have been unreadable for long. */
  async #findBadSectors(): Promise<void> {
    const read = fileReader()
    for (const { table, sinceMs } of this.#unreadable.values()) {
      if (this.#clock.now() - sinceMs < BAD_SECTOR_MS) continue
      // The write comes first: a disk that sleeps, or has failed as a whole, may come back with all its tables.
      if (!(await this.#save({ flush: true }))) continue
      await this.#mayBeWhole(table, read)
      if (this.#unreadable.has(table.number) && (await this.#isReplaceable()))
        this.#report(`${table.name} has a bad sector`)
    }
  }

  /** Checks the next tables, if they are due. */
  step(): Promise<Checked> {
    return this.#queue.run(async () => {
      await this.#checkMerged()
      await this.#findBadSectors()
      const before = JSON.stringify(this.#progress)
      const isDue = (dueMs: number) => this.isHurried || dueMs <= this.#clock.now()
      const checked = await this.#check(this.#stepBytes, isDue)
      if (JSON.stringify(this.#progress) !== before) await this.#save()
      return checked
    })
  }

  takeFailure(): unknown {
    const { failure } = this
    this.failure = undefined
    return failure
  }

  /** See {@link ScrubbedDb}. */
  async checkOnce(spans?: readonly KeySpan[]): Promise<void> {
    const read = fileReader()
    for (const table of this.#unchecked.values()) {
      if (this.#damage !== undefined) break
      if (!overlaps(table, spans)) continue
      await this.#queue.run(async () => {
        if (this.#unchecked.has(table.number)) await this.#isWhole(table, read)
      })
    }
    if (this.#damage !== undefined) throw this.#damage
  }

  async checkAgain({ signal, spans }: CheckOptions): Promise<void> {
    const read = fileReader()
    let failure: unknown
    await this.#checkMerged()
    for (const table of await liveTables(this.path)) {
      signal?.throwIfAborted()
      if (!overlaps(table, spans)) continue
      await this.#isWhole(table, read).catch((error) => {
        failure ??= error
      })
    }
    if ((this.#damage ?? failure) !== undefined) throw this.#damage ?? failure
  }

  /** True also if the table can't be read. That is noted as a failure. */
  #mayBeWhole(table: LiveTable, read: ReturnType<typeof fileReader>): Promise<boolean> {
    return this.#isWhole(table, read).catch((error) => {
      this.failure = error
      return true
    })
  }

  /** @throws UNAVAILABLE */
  async #isWhole(table: LiveTable, read: ReturnType<typeof fileReader>): Promise<boolean> {
    const path = join(this.path, table.name)
    const readIfThere = (path: string) =>
      read(path).catch((cause: NodeJS.ErrnoException) => {
        // LevelDB has replaced a missing table meanwhile, or it reports the loss itself.
        if (cause.code === 'ENOENT') return undefined
        if (cause.code !== 'EIO') this.#unreadable.delete(table.number)
        else if (!this.#unreadable.has(table.number))
          this.#unreadable.set(table.number, { table, sinceMs: this.#clock.now() })
        throw new DpsError('UNAVAILABLE', `${path} can't be read: ${cause.message}`, { cause })
      })
    const file = (await readIfThere(path)) ?? (await readIfThere(path + UNCHECKED))
    this.#unreadable.delete(table.number)
    if (file === undefined || isWholeTable(file)) {
      if (this.#unchecked.delete(table.number)) await rm(path + UNCHECKED).catch(() => {})
      return true
    }
    this.#report(table.name)
    return false
  }

  #report(where: string): void {
    this.#damage ??= damaged(this.path, where)
    this.onDamage(this.#damage)
  }

  async end(): Promise<void> {
    await this.#queue.close()
    this.#progress.isOpen = false
    await this.#save()
  }

  /** Reads tables until it has `bytesMax` or all of them. Each table takes its share of the period. */
  async #check(bytesMax: number, isDue: (dueMs: number) => boolean): Promise<Checked> {
    const progress = this.#progress
    const tables = await liveTables(this.path)
    const allBytes = tables.reduce((sum, { bytes }) => sum + bytes, 0)
    const nowMs = this.#clock.now()
    const read = fileReader()
    let bytes = 0
    for (let table = this.#next(tables); table !== undefined; table = this.#next(tables)) {
      // The clock may have been set back, and a long pause is worth one pass at most.
      const fromMs = Math.max(nowMs - PERIOD_MS, Math.min(nowMs, progress.doneUntilMs))
      const dueMs = fromMs + Math.ceil((PERIOD_MS * table.bytes) / allBytes)
      if (progress.doneUntilMs > nowMs) progress.doneUntilMs = nowMs
      if (bytes >= allBytes || !isDue(dueMs)) break
      if (bytes >= bytesMax) return { isDone: false }
      if (!(await this.#mayBeWhole(table, read))) return { where: table.name, isDone: true }
      bytes += table.bytes
      progress.below = table.number
      progress.doneUntilMs = Math.min(nowMs, dueMs)
    }
    return { isDone: true }
  }

  /** Begins the next pass if this one has ended. */
  #next(tables: readonly LiveTable[]): LiveTable | undefined {
    const progress = this.#progress
    const next = tables.find(({ number }) => number < progress.below)
    if (next !== undefined) return next
    progress.below = NEWEST
    if (this.isHurried) progress.crashes = 0
    return tables[0]
  }

  async #load(): Promise<Partial<Progress>> {
    try {
      const text = await readFile(join(this.path, PROGRESS_FILE), 'utf8')
      const { below, doneUntilMs, isOpen, crashes } = JSON.parse(text) as Progress
      if ([below, doneUntilMs, crashes].every(Number.isFinite)) {
        return { below, doneUntilMs, isOpen, crashes }
      }
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'ENOENT') return {}
    }
    // Nothing is known about the last pass, so the next one is due.
    return { doneUntilMs: 0 }
  }

  /** Needs no sync and may fail: a check that was not noted is repeated. @returns whether it has succeeded */
  #save({ flush = false } = {}): Promise<boolean> {
    const text = JSON.stringify(this.#progress)
    return writeFile(join(this.path, PROGRESS_FILE), text, { flush }).then(
      () => true,
      () => false,
    )
  }
}

function overlaps({ first, last }: LiveTable, spans: readonly KeySpan[] | undefined): boolean {
  const has = ({ gte, lt }: KeySpan) =>
    Buffer.compare(first, lt) < 0 && Buffer.compare(last, gte) >= 0
  return spans?.some(has) ?? true
}

function damaged(path: string, where: string): DpsError {
  return new DpsError('DATA_LOSS', `${path} is damaged: ${where}`)
}
