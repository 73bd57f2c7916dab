/**
 * Verifies the tables of open databases without making a start read them all.
 *
 * LevelDB verifies no checksums in tables, so a corrupt one can hide a row, return an outdated one, or end the process. This
 * file keeps three invariants against that:
 *
 * 1. A reader can have the tables with its keys verified, once after the start and then once an hour, by {@link Scrubbed.verify} or
 *    {@link Scrubbed.verifySync}. New tables count as verified until the scrubber's next step.
 * 2. Each table is verified once a week in the background, and a start continues that pass with a few tables.
 * 3. After repeated abnormal exits, or once corruption has been found, all tables are verified before LevelDB opens them.
 *    LevelDB merges tables on its own, so it can still meet a corrupt one first, but that can't become a crash loop.
 *
 * See docs/decisions/0127-starts-seals-and-joins.md and 0160-recovery-from-corruption.md.
 */
import { link, open, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises'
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
  systemTime,
  untilMultipleOf,
} from '../base/index.js'
import { type LevelDb, type LevelDbInit, levelDb, type Openable, openLevel } from './database.js'
import { fileReader, type ReadFile, readWholeFileSync } from './file-reader.js'
import { fileNameOf, type LiveTable, LOG_NAME, liveTables, numberOf } from './manifest.js'
import { corruptDatabase, type LogOffset } from './scan.js'
import { isWholeTable } from './table.js'

/** The keys from `gte` up to, but without, `lt`. */
export interface KeySpan {
  gte: Uint8Array
  lt: Uint8Array
}

export type ScrubbedDb = LevelDb & Scrubbed

/** The methods that verify throw DATA_LOSS if a table with these keys is corrupt, and UNAVAILABLE if the disk fails. */
export interface Scrubbed {
  /**
   * Verifies the tables that may have these keys, unless that was done in this hour.
   *
   * @param keys single keys and spans. @default all keys
   */
  verify(keys?: readonly (Uint8Array | KeySpan)[]): Promise<void>
  /** Like {@link verify} for one key, but blocks the event loop. */
  verifySync(key: Uint8Array): void
  /** Whether {@link verify} would succeed for this key without reading anything. */
  isVerified(key: Uint8Array): boolean
  /** Reads the tables now, even those that were verified before. */
  scrub(options?: ScrubOptions): Promise<void>
  /**
   * Records how long the log is, so that the next start can tell a truncated log from one that a crash has interrupted. Call
   * it after a synced write that exists nowhere else. Never rejects.
   */
  noteLogEnd(): Promise<void>
}

export interface ScrubOptions extends AbortOptions {
  /** Leaves out the tables without these keys. @default all keys */
  spans?: readonly KeySpan[]
  /** Leaves out the tables that were verified less than this time ago. @default 0 */
  validMs?: number
}

export interface ScrubbedInit {
  /**
   * Verifies each table once more after LevelDB has merged it, unless it has existed for less than one step of the scrubber.
   * Until then it keeps its space. Otherwise only tables from before the start that were never verified get this check.
   *
   * @default false
   */
  checksMerges?: boolean
}

/**
 * Opens a database after a check of its files.
 *
 * @param onDamage called at most once, if a table turns out to be corrupt while the database is open
 * @throws DATA_LOSS, and the other errors of `levelError`
 */
export type OpenChecked = (
  path: string,
  init: LevelDbInit,
  onDamage: (error: DpsError) => void,
  options?: ScrubbedInit,
) => Promise<ScrubbedDb>

/** Verifies all tables first, and none later. For commands that read the whole database anyway. */
export const openFullyChecked: OpenChecked = (...args) =>
  new TableScrubber({ ...systemTime, log: {} }, { name: 'check', verifiesAll: true }).open(...args)

export interface TableScrubberComponents extends PacedWorkerComponents {
  clock: Clock
}

export interface TableScrubberInit {
  /** Names the worker. */
  name: string
  /** Called if a table can't be read in the background. */
  onError?(error: unknown): void
  /** Bytes of one database that a start verifies, and one step in the background. @default 16 MiB */
  stepBytes?: number
  /** Verifies all tables before a database is opened. @default false */
  verifiesAll?: boolean
}

type Closable = Openable & Pick<LevelDb, 'attachResource'>

/** Time in which each table is verified once. */
const PERIOD_MS = 7 * DAY_MS
/** How long reads rely on the check of a table. */
const VERIFIED_MS = HOUR_MS
/** A node that was off catches up after this time. */
const FIRST_STEP_MS = 60_000
const SHARE = 0.1
/** After so many abnormal exits in a row, a table may be their cause. Nothing tells that from `kill -9` or a power cut. */
const CRASHES_SUSPECT = 2
/** In the directory of the database. LevelDB ignores it. */
const PROGRESS_FILE = 'SCRUB'
/**
 * The ending of a hard link to a table that is not verified yet. LevelDB may merge a corrupt table into one that looks
 * intact, and delete it. The link keeps it until it has been verified.
 */
const UNCHECKED = '.unchecked'
/** A start verifies this many merged tables, and the first step the others. LevelDB may have merged all of its tables. */
const MERGED_AT_START_MAX = 16
const ALL_KEYS = { first: Buffer.alloc(0), last: Buffer.alloc(64, 0xff) }
const NEWEST = Number.MAX_SAFE_INTEGER

/** Opens a database with a scrubber of its own, which runs until the database is closed. See {@link OpenChecked}. */
export async function openScrubbed<DB extends Closable>(
  make: () => DB,
  path: string,
  {
    log = {},
    onDamage,
    ...init
  }: TableScrubberInit & { log?: PacedWorkerComponents['log']; onDamage(error: DpsError): void },
): Promise<DB & Scrubbed> {
  const scrubber = new TableScrubber({ ...systemTime, log }, init)
  const db = await scrubber.openWith(make, path, onDamage)
  const close = () => scrubber.stop()
  db.attachResource({ close, [Symbol.asyncDispose]: close })
  scrubber.start()
  return db
}

/**
 * What {@link Scrubbed.noteLogEnd} has recorded since a closed database was last opened.
 *
 * @returns `'none'` if it was never called, and undefined if that is not known
 */
export async function notedLogEnd(path: string): Promise<LogOffset | 'none' | undefined> {
  return (await loadProgress(path)).logEnd
}

/** Opens databases, and verifies their tables in the background while they are open. */
export class TableScrubber {
  readonly #clock: Clock
  readonly #stepBytes: number
  readonly #verifiesAll: boolean
  readonly #worker: PacedWorker
  readonly #scrubs = new Set<Scrub>()

  constructor(
    components: TableScrubberComponents,
    { stepBytes = 16 * 2 ** 20, verifiesAll = false, ...init }: TableScrubberInit,
  ) {
    this.#clock = components.clock
    this.#stepBytes = stepBytes
    this.#verifiesAll = verifiesAll
    this.#worker = new PacedWorker(components, () => this.#step(), {
      ...init,
      share: SHARE,
      retryMinMs: DISK_REST_MS,
    })
  }

  start(): void {
    this.#worker.start(FIRST_STEP_MS)
  }

  stop(): Promise<void> {
    return this.#worker.stop()
  }

  /** Verifies the logs, MANIFEST and the next few tables, and opens the database. See {@link OpenChecked}. */
  open(...[path, init, onDamage, options]: Parameters<OpenChecked>): Promise<ScrubbedDb> {
    return this.openWith(() => levelDb(path, init), path, onDamage, options)
  }

  /** Like {@link open}, for another kind of database. */
  async openWith<DB extends Closable>(
    make: () => DB,
    path: string,
    onDamage: (error: DpsError) => void,
    { checksMerges = false }: ScrubbedInit = {},
  ): Promise<DB & Scrubbed> {
    const progress = await loadProgress(path)
    const scrub = new Scrub(
      path,
      this.#clock,
      { stepBytes: this.#stepBytes, checksMerges },
      progress,
    )
    const db = await openLevel(make, path, {
      syncedTo: progress.logEnd === 'none' ? undefined : progress.logEnd,
      beforeOpen: () => scrub.begin(this.#verifiesAll),
    }).catch(async (error) => {
      await scrub.end()
      throw error
    })
    await scrub.opened()
    const close = () => {
      this.#scrubs.delete(scrub)
      return scrub.end()
    }
    db.attachResource({ close, [Symbol.asyncDispose]: close })
    scrub.onDamage = (error) => {
      if (this.#scrubs.delete(scrub)) onDamage(error)
    }
    this.#scrubs.add(scrub)
    return Object.assign(db, {
      verify: (keys) => scrub.verify(keys),
      verifySync: (key) => scrub.verifySync(key),
      isVerified: (key) => scrub.isVerified(key),
      scrub: (options) => scrub.scrub(options),
      noteLogEnd: () => scrub.noteLogEnd(),
    } satisfies Scrubbed)
  }

  /**
   * Reads the tables of all open databases now.
   *
   * @throws the first DATA_LOSS or UNAVAILABLE, after the last database
   */
  async checkAll(options: AbortOptions = {}): Promise<void> {
    const failures: unknown[] = []
    for (const scrub of [...this.#scrubs]) {
      await scrub.scrub(options).catch((error) => failures.push(error))
    }
    if (failures.length > 0) throw failures[0]
  }

  async #step(): Promise<number> {
    let hasMore = false
    for (const scrub of this.#scrubs) {
      try {
        hasMore = (await scrub.step()) || hasMore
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

interface Progress {
  /** A pass goes from the newest table to the oldest. It continues below the table with this number. */
  below: number
  /** The checks that were due until this time are done. Milliseconds since the epoch. */
  doneUntilMs: number
  /** True in the file that an abnormal exit leaves, and after corruption was found. */
  isOpen: boolean
  /** Abnormal exits since the database was last closed or completely verified. */
  crashes: number
  /** See {@link notedLogEnd}. */
  logEnd?: LogOffset | 'none'
}

async function loadProgress(path: string): Promise<Partial<Progress>> {
  try {
    const text = await readFile(join(path, PROGRESS_FILE), 'utf8')
    const { below, doneUntilMs, isOpen, crashes, logEnd } = JSON.parse(text)
    const isKnown = logEnd === 'none' || [logEnd?.number, logEnd?.bytes].every(Number.isFinite)
    if ([below, doneUntilMs, crashes].every(Number.isFinite))
      return { below, doneUntilMs, isOpen, crashes, ...(isKnown && { logEnd }) }
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return {}
  }
  // Nothing is known about the last pass, so the next one is due.
  return { doneUntilMs: 0 }
}

interface Table extends Pick<LiveTable, 'name' | 'number' | 'first' | 'last'> {
  /** True if only its link is left. */
  isMerged?: boolean
}

interface ScrubInit extends Required<ScrubbedInit> {
  stepBytes: number
}

/** The checks of one database. */
class Scrub implements Scrubbed {
  readonly #path: string
  readonly #clock: Clock
  readonly #init: ScrubInit
  /** Reads of tables, so that concurrent callers read each one only once. */
  readonly #reading = new SerialQueue()
  readonly #saving = new SerialQueue()
  readonly #progress: Progress
  /** The tables that were not verified in this hour, and the corrupt ones, by their numbers. */
  readonly #unchecked = new Map<number, Table>()
  /** The monotonic times at which tables were last verified, by their numbers. */
  readonly #verifiedMs = new Map<number, number>()
  readonly #corrupt = new Set<number>()
  /** The live tables as of the last step. */
  #known: readonly Table[] = []
  /** When all known tables become unverified again. A monotonic time. */
  #expiresAtMs: number
  #hasBegun = false
  /** A call of {@link noteLogEnd} that has not begun to measure yet, so that later calls can share it. */
  #nextNote: Promise<void> | undefined
  #damage: DpsError | undefined
  onDamage: (error: DpsError) => void = () => {}
  /** An error of the passes that was not reported yet. */
  failure: unknown

  constructor(path: string, clock: Clock, init: ScrubInit, before: Partial<Progress>) {
    this.#path = path
    this.#clock = clock
    this.#init = init
    this.#expiresAtMs = clock.monotonicMs() + VERIFIED_MS
    this.#progress = {
      below: NEWEST,
      doneUntilMs: clock.now(),
      isOpen: false,
      crashes: 0,
      ...before,
    }
  }

  /** Call it before LevelDB opens the files. @throws DATA_LOSS, and UNAVAILABLE if all tables must be verified */
  async begin(verifiesAll: boolean): Promise<void> {
    const progress = this.#progress
    progress.crashes = progress.isOpen ? progress.crashes + 1 : 0
    progress.isOpen = true
    this.#hasBegun = true
    this.#known = await liveTables(this.#path)
    for (const table of this.#known) this.#unchecked.set(table.number, table)
    const merged = await this.#merged()
    for (const table of merged) this.#unchecked.set(table.number, table)
    if (verifiesAll || progress.crashes >= CRASHES_SUSPECT) {
      await this.verify()
      progress.crashes = 0
    } else {
      await this.#continuePass(() => true)
      const read = fileReader()
      // Opening may need their space.
      for (const table of merged.slice(0, MERGED_AT_START_MAX)) await this.#tryTable(table, read)
      // Tables that can't be linked, for example on exFAT, are verified now.
      for (const table of await this.#link(this.#unchecked.values()))
        await this.#tryTable(table, read)
      if (this.#damage !== undefined) throw this.#damage
    }
    await this.#save()
  }

  /** Call it when LevelDB has opened the files, and so has turned the logs into tables. */
  async opened(): Promise<void> {
    this.#progress.logEnd = 'none'
    await this.#save()
  }

  async end(): Promise<void> {
    await this.#reading.close()
    if (!this.#hasBegun) return
    // After corruption, the next start must not open these files on the word of a sample.
    if (this.#damage === undefined) this.#progress.isOpen = false
    await this.#save()
  }

  /** The tables that LevelDB has merged, and of which only links are left. Their keys are no longer known. */
  async #merged(): Promise<Table[]> {
    const names = await readdir(this.#path).catch((): string[] => [])
    const present = new Set(names)
    return names
      .filter((name) => name.endsWith(UNCHECKED))
      .map((name) => ({ name: name.slice(0, -UNCHECKED.length), number: numberOf(name) }))
      .filter(({ name }) => !present.has(name))
      .map((table) => ({ ...table, ...ALL_KEYS, isMerged: true }))
  }

  /** @returns the tables that have no link, because it could not be made */
  async #link(tables: Iterable<Table>): Promise<Table[]> {
    const names = new Set(await readdir(this.#path).catch((): string[] => []))
    const failed: Table[] = []
    for (const table of tables) {
      if (this.#damage !== undefined || names.has(table.name + UNCHECKED)) continue
      const path = join(this.#path, table.name)
      await link(path, path + UNCHECKED).catch(() => failed.push(table))
    }
    return failed
  }

  /** Copying a directory may turn the links into files of their own, so those are replaced. */
  async #linkAll(tables: readonly Table[]): Promise<void> {
    for (const { name } of tables) {
      const stats = await stat(join(this.#path, name)).catch(() => undefined)
      if (stats?.nlink === 1) await rm(join(this.#path, name + UNCHECKED), { force: true })
    }
    await this.#link(tables)
  }

  /** Verifies the tables that LevelDB has merged, so that their links free their space. */
  async #checkMerged(): Promise<void> {
    const read = fileReader()
    for (const table of await this.#merged()) await this.#tryTable(table, read)
  }

  /** Verifies the next tables, if they are due. @returns whether more are due now */
  step(): Promise<boolean> {
    return this.#reading.run(async () => {
      await this.#checkMerged()
      this.#known = await liveTables(this.#path)
      if (this.#init.checksMerges) await this.#linkAll(this.#known)
      for (const [number, atMs] of this.#verifiedMs) {
        if (this.#clock.monotonicMs() - atMs > DISK_REST_MS) this.#verifiedMs.delete(number)
      }
      const before = JSON.stringify(this.#progress)
      const hasMore = await this.#continuePass((dueMs) => dueMs <= this.#clock.now())
      if (JSON.stringify(this.#progress) !== before) await this.#save()
      return hasMore
    })
  }

  takeFailure(): unknown {
    const { failure } = this
    this.failure = undefined
    return failure
  }

  async verify(keys?: readonly (Uint8Array | KeySpan)[]): Promise<void> {
    this.#expire()
    let read: ReadFile | undefined
    for (const table of this.#unchecked.values()) {
      if (keys !== undefined && !keys.some((key) => overlaps(table, key))) continue
      await this.#reading.run(async () => {
        read ??= fileReader()
        const isUnknown = this.#unchecked.has(table.number) && !this.#corrupt.has(table.number)
        if (isUnknown) await this.#checkTable(table, read)
      })
      if (this.#corrupt.has(table.number)) throw this.#damage
    }
  }

  verifySync(key: Uint8Array): void {
    if (this.isVerified(key)) return
    const readIfThere = (path: string) => {
      try {
        return readWholeFileSync(path)
      } catch (error) {
        return unlessMissing(path, error)
      }
    }
    for (const table of this.#unchecked.values()) {
      if (!overlaps(table, key)) continue
      const path = join(this.#path, table.name)
      if (!this.#corrupt.has(table.number))
        void this.#judge(table, readIfThere(path) ?? readIfThere(path + UNCHECKED))
      if (this.#corrupt.has(table.number)) throw this.#damage
    }
  }

  /** A table that has not been read for long may have left the page cache, so LevelDB would get it from the disk again. */
  #expire(): void {
    const nowMs = this.#clock.monotonicMs()
    if (nowMs < this.#expiresAtMs) return
    this.#expiresAtMs = nowMs + VERIFIED_MS
    for (const table of this.#known) this.#unchecked.set(table.number, table)
  }

  isVerified(key: Uint8Array): boolean {
    this.#expire()
    if (this.#unchecked.size > 0)
      for (const table of this.#unchecked.values()) if (overlaps(table, key)) return false
    return true
  }

  async scrub({ signal, spans, validMs = 0 }: ScrubOptions = {}): Promise<void> {
    const read = fileReader()
    let failure: unknown
    await this.#checkMerged()
    for (const table of await liveTables(this.#path)) {
      signal?.throwIfAborted()
      if (spans !== undefined && !spans.some((span) => overlaps(table, span))) continue
      if (this.#clock.monotonicMs() - (this.#verifiedMs.get(table.number) ?? -Infinity) < validMs)
        continue
      await this.#checkTable(table, read).catch((error) => {
        failure ??= error
      })
    }
    if ((this.#damage ?? failure) !== undefined) throw this.#damage ?? failure
  }

  noteLogEnd(): Promise<void> {
    this.#nextNote ??= this.#saving
      .run(async () => {
        this.#nextNote = undefined
        // If this fails, nothing is known, which is not the same as "no such write".
        delete this.#progress.logEnd
        this.#progress.logEnd = await syncedLogEnd(this.#path)
      })
      .catch(() => {})
      .then(() => this.#save())
    return this.#nextNote
  }

  /** Like `#checkTable`, but a failure of the disk is only noted for the worker. */
  async #tryTable(table: Table, read: ReadFile): Promise<void> {
    await this.#checkTable(table, read).catch((error) => {
      this.failure = error
    })
  }

  /** Reports the table if it is corrupt. @throws UNAVAILABLE */
  async #checkTable(table: Table, read: ReadFile): Promise<void> {
    const path = join(this.#path, table.name)
    const readIfThere = (path: string) => read(path).catch((error) => unlessMissing(path, error))
    await this.#judge(table, (await readIfThere(path)) ?? (await readIfThere(path + UNCHECKED)))
  }

  /**
   * Records the verdict before it returns, and resolves when the link is gone.
   *
   * @param file undefined if LevelDB has replaced the table meanwhile. It reports a lost one itself
   */
  async #judge(table: Table, file: Buffer | undefined): Promise<void> {
    const { name, number, isMerged } = table
    if (this.#corrupt.has(number)) return
    if (file === undefined || isWholeTable(file)) {
      this.#verifiedMs.set(number, this.#clock.monotonicMs())
      const wasUnchecked = this.#unchecked.delete(number)
      if (isMerged || (wasUnchecked && !this.#init.checksMerges))
        await rm(join(this.#path, name + UNCHECKED)).catch(() => {})
      return
    }
    this.#unchecked.set(number, table)
    this.#corrupt.add(number)
    this.#damage ??= corruptDatabase(this.#path, name)
    this.#progress.crashes = CRASHES_SUSPECT
    this.onDamage(this.#damage)
  }

  /** Reads the tables of one step. Each table takes its share of the period. @returns whether more are due */
  async #continuePass(isDue: (dueMs: number) => boolean): Promise<boolean> {
    const progress = this.#progress
    const tables = await liveTables(this.#path)
    const allBytes = tables.reduce((sum, { bytes }) => sum + bytes, 0)
    const nowMs = this.#clock.now()
    const read = fileReader()
    for (let bytes = 0; bytes < allBytes; ) {
      const table = tables.find(({ number }) => number < progress.below) ?? tables[0]!
      // The clock may have been set back, and a long pause is worth one pass at most.
      const fromMs = Math.max(nowMs - PERIOD_MS, Math.min(nowMs, progress.doneUntilMs))
      const dueMs = fromMs + Math.ceil((PERIOD_MS * table.bytes) / allBytes)
      if (progress.doneUntilMs > nowMs) progress.doneUntilMs = nowMs
      if (!isDue(dueMs)) break
      if (bytes >= this.#init.stepBytes) return true
      await this.#tryTable(table, read)
      if (this.#damage !== undefined) break
      bytes += table.bytes
      progress.below = table.number
      progress.doneUntilMs = Math.min(nowMs, dueMs)
    }
    return false
  }

  /** Needs no sync and may fail: a check that was not recorded is repeated. */
  #save(): Promise<void> {
    const write = () => writeFile(join(this.#path, PROGRESS_FILE), JSON.stringify(this.#progress))
    return this.#saving.run(write).catch(() => {})
  }
}

/** The end of the newest log. It is synced first, so that no power cut can leave it shorter. */
async function syncedLogEnd(path: string): Promise<LogOffset> {
  const logs = (await readdir(path)).filter((name) => LOG_NAME.test(name))
  const number = Math.max(...logs.map(numberOf))
  const file = await open(join(path, fileNameOf(number, 'log')), 'r+')
  try {
    const { size } = await file.stat()
    await file.datasync()
    return { number, bytes: size }
  } finally {
    await file.close()
  }
}

/** @throws UNAVAILABLE for any error but ENOENT */
function unlessMissing(path: string, cause: unknown): undefined {
  const { code, message } = cause as NodeJS.ErrnoException
  if (code === 'ENOENT') return undefined
  throw new DpsError('UNAVAILABLE', `${path} can't be read: ${message}`, { cause })
}

function overlaps({ first, last }: Table, keys: Uint8Array | KeySpan): boolean {
  return keys instanceof Uint8Array
    ? compare(first, keys) <= 0 && compare(last, keys) >= 0
    : compare(first, keys.lt) < 0 && compare(last, keys.gte) >= 0
}

/** Each lookup compares its key with all unverified tables. Most keys differ early, so this beats a native call. */
function compare(a: Uint8Array, b: Uint8Array): number {
  const length = Math.min(a.length, b.length)
  for (let at = 0; at < length; at++) if (a[at] !== b[at]) return a[at]! - b[at]!
  return a.length - b.length
}
