/**
 * Verifies the tables of open databases, so that startup doesn't have to read them all.
 *
 * LevelDB doesn't verify checksums in tables, so a corrupt table can hide a row, return a stale
 * one, or crash the process. Verifying every table before each open would make startup time grow
 * with the size of the database. Instead, this file maintains three invariants:
 *
 * 1. A reader can call {@link Scrubbed.verify} or {@link Scrubbed.verifySync} to verify the tables
 *    that cover its keys. Each table is read once after startup, and at most once an hour after
 *    that. New tables count as verified until the scrubber's next step.
 *
 * 2. Every table is verified once a week in the background, from newest to oldest. Progress is
 *    saved in the database's `SCRUB` file, and each startup advances the pass by a few tables.
 *
 * 3. After repeated abnormal exits, or once corruption has been found, all tables are verified
 *    before LevelDB opens them. LevelDB compacts tables on its own, so it can still reach a corrupt
 *    table first, but this can't become a crash loop.
 *
 * Compaction can also rewrite a corrupt table into one that looks intact, and delete the original.
 * To preserve the evidence, each unverified table has a hard link, which is removed only after the
 * table has been verified.
 *
 * See docs/internals/healing.md#how-corruption-is-detected and 0160-recovery-from-corruption.md.
 */
import { link, open, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import {
  type AbortOptions,
  type Clock,
  DAY_MS,
  DISK_IDLE_INTERVAL_MS,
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
import { isIntactTable } from './table.js'

/** A half-open key range, from `gte` (inclusive) to `lt` (exclusive). */
export interface KeySpan {
  gte: Uint8Array
  lt: Uint8Array
}

export type ScrubbedDb = LevelDb & Scrubbed

/**
 * Verification methods that the scrubber adds to a database. They throw DATA_LOSS if a table that
 * covers the requested keys is corrupt, and UNAVAILABLE if the disk fails.
 */
export interface Scrubbed {
  /**
   * Verifies the tables that may contain the given keys, skipping those that were already verified
   * in the current one-hour period.
   *
   * @param keys individual keys and key ranges
   * @default all keys
   */
  verify(keys?: readonly (Uint8Array | KeySpan)[]): Promise<void>
  /** Synchronous version of {@link verify} for a single key. It blocks the event loop. */
  verifySync(key: Uint8Array): void
  /**
   * Checks whether all tables that cover a key are already verified, so that {@link verify} would
   * succeed without any I/O.
   */
  isVerified(key: Uint8Array): boolean
  /** Reads and verifies the tables now, including those that were verified before. */
  scrub(options?: ScrubOptions): Promise<void>
  /**
   * Records the current length of the log, so that the next startup can distinguish a truncated log
   * from one that was cut short by a crash. Call it after a synced write whose data exists nowhere
   * else. Never rejects.
   */
  noteLogEnd(): Promise<void>
}

export interface ScrubOptions extends AbortOptions {
  /**
   * Restricts the scrub to tables that overlap these key ranges.
   * @default all keys
   */
  spans?: readonly KeySpan[]
  /**
   * Skips tables that were verified within this many milliseconds.
   * @default 0
   */
  validMs?: number
}

export interface ScrubbedInit {
  /**
   * Verifies each table once more after LevelDB has compacted it, unless the table existed for less
   * than one scrubber step. The table's disk space is not freed until that check is done. If false,
   * only tables that existed at startup and have not been verified since are checked after
   * compaction.
   *
   * @default false
   */
  checksMerges?: boolean
}

/**
 * Verifies the files of a database and opens it.
 *
 * @param onCorruption called at most once, if a corrupt table is found while the database is open
 * @throws DATA_LOSS, and the other errors described at `levelError`
 */
export type OpenChecked = (
  path: string,
  init: LevelDbInit,
  onCorruption: (error: DpsError) => void,
  options?: ScrubbedInit,
) => Promise<ScrubbedDb>

/**
 * Opens a database after verifying all its tables, with no background scrubbing. Intended for
 * commands that read the whole database anyway.
 */
export const openFullyChecked: OpenChecked = (...args) =>
  new TableScrubber({ ...systemTime, log: {} }, { name: 'check', verifiesAll: true }).open(...args)

export interface TableScrubberComponents extends PacedWorkerComponents {
  clock: Clock
}

export interface TableScrubberInit {
  /** Name of the background worker. */
  name: string
  /** Called if the background scrub fails to read a table. */
  onError?(error: unknown): void
  /**
   * Number of bytes to verify per database at startup and in each background step.
   * @default 16 MiB
   */
  stepBytes?: number
  /**
   * Verifies all tables before a database is opened.
   * @default false
   */
  verifiesAll?: boolean
}

type Closable = Openable & Pick<LevelDb, 'attachResource'>

/** Duration of one scrub pass, in which every table is verified once. */
const PERIOD_MS = 7 * DAY_MS
/** How long reads trust a table's verification before the table must be verified again. */
const VERIFIED_MS = HOUR_MS
/**
 * Delay between startup and the first background scrub step. That step starts catching up on any
 * checks missed while the node was offline.
 */
const FIRST_STEP_MS = 60_000
const SHARE = 0.1
/**
 * Number of consecutive abnormal exits after which a corrupt table is suspected. A crash caused by
 * a corrupt table is indistinguishable from `kill -9` or a power failure.
 */
const CRASHES_SUSPECT = 2
/**
 * Name of the file that stores the scrub progress. It lives in the database folder, where LevelDB
 * ignores it.
 */
const PROGRESS_FILE = 'SCRUB'
/**
 * Suffix of the hard link to a table that has not been verified yet. LevelDB may compact a corrupt
 * table into one that looks intact, and delete the original. The link preserves the original until
 * it has been verified.
 */
const UNCHECKED = '.unchecked'
/**
 * Maximum number of compacted tables to verify at startup; the first background step verifies the
 * rest. The limit is needed because LevelDB may have compacted all its tables.
 */
const MERGED_AT_START_MAX = 16
const ALL_KEYS = { first: Buffer.alloc(0), last: Buffer.alloc(64, 0xff) }
const NEWEST = Number.MAX_SAFE_INTEGER

const corruptTableListeners = new Set<(path: string) => void>()

/**
 * Reports every table that fails its checksums in this process, whichever database has it and even
 * while that is being opened. Unlike a torn log, such a table is no result of a power cut, but a
 * sign of a bad disk.
 *
 * @param listener receives the path of the table
 * @returns a function that removes the listener
 */
export function onCorruptTable(listener: (path: string) => void): () => void {
  corruptTableListeners.add(listener)
  return () => void corruptTableListeners.delete(listener)
}

/**
 * Opens a database with a dedicated scrubber, which runs until the database is closed. See
 * {@link OpenChecked}.
 */
export async function openScrubbed<DB extends Closable>(
  make: () => DB,
  path: string,
  {
    log = {},
    onCorruption,
    ...init
  }: TableScrubberInit & {
    log?: PacedWorkerComponents['log']
    onCorruption(error: DpsError): void
  },
): Promise<DB & Scrubbed> {
  const scrubber = new TableScrubber({ ...systemTime, log }, init)
  const db = await scrubber.openWith(make, path, onCorruption)
  const close = () => scrubber.stop()
  db.attachResource({ close, [Symbol.asyncDispose]: close })
  scrubber.start()
  return db
}

/**
 * Returns the log position that {@link Scrubbed.noteLogEnd} recorded while the database was last
 * open. The database must be closed.
 *
 * @returns `'none'` if `noteLogEnd` was not called during that time, or undefined if the position
 *   is unknown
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
      retryMinMs: DISK_IDLE_INTERVAL_MS,
    })
  }

  /** Starts background scrubbing. The first step runs after one minute. */
  start(): void {
    this.#worker.start(FIRST_STEP_MS)
  }

  /** Stops background scrubbing. The databases stay open. */
  stop(): Promise<void> {
    return this.#worker.stop()
  }

  /**
   * Verifies the logs, MANIFEST and the next few tables, and opens the database. See
   * {@link OpenChecked}.
   */
  open(...[path, init, onCorruption, options]: Parameters<OpenChecked>): Promise<ScrubbedDb> {
    return this.openWith(() => levelDb(path, init), path, onCorruption, options)
  }

  /**
   * Verifies and opens a database like {@link open}, but creates it with `make`, so it can be of
   * any class.
   */
  async openWith<DB extends Closable>(
    make: () => DB,
    path: string,
    onCorruption: (error: DpsError) => void,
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
    scrub.onCorruption = (error) => {
      if (this.#scrubs.delete(scrub)) onCorruption(error)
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
   * Verifies the tables of all open databases now.
   *
   * @throws the first DATA_LOSS or UNAVAILABLE error, once all databases have been checked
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
        // A failure in one database must not prevent the others from being checked.
        scrub.failure = error
      }
    }
    if (hasMore) return 0
    const failures = [...this.#scrubs].flatMap((scrub) => scrub.takeFailure() ?? [])
    if (failures.length > 0) throw failures[0]
    return untilMultipleOf(DISK_IDLE_INTERVAL_MS, this.#clock)
  }
}

interface Progress {
  /**
   * Cursor of the current scrub pass, which goes from the newest table to the oldest. The pass
   * resumes at the first table with a lower file number.
   */
  below: number
  /** Time, in milliseconds since the epoch, up to which all scheduled checks have been done. */
  doneUntilMs: number
  /**
   * True while the database is open, so it remains set after an abnormal exit. It also stays set
   * after corruption was found.
   */
  isOpen: boolean
  /** Number of abnormal exits since the database was last closed cleanly or fully verified. */
  crashes: number
  /** The recorded end of the log. See {@link notedLogEnd}. */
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
  // The progress file is unreadable or invalid, so treat the next pass as due.
  return { doneUntilMs: 0 }
}

interface Table extends Pick<LiveTable, 'name' | 'number' | 'first' | 'last'> {
  /** True if LevelDB has compacted the table and only its hard link remains. */
  isMerged?: boolean
}

interface ScrubInit extends Required<ScrubbedInit> {
  stepBytes: number
}

/** Tracks and performs the table verification for one database. */
class Scrub implements Scrubbed {
  readonly #path: string
  readonly #clock: Clock
  readonly #init: ScrubInit
  /** Serialises table reads, so that concurrent callers read each table only once. */
  readonly #reading = new SerialQueue()
  readonly #saving = new SerialQueue()
  readonly #progress: Progress
  /**
   * Tables that are corrupt or have not been verified in the current one-hour period, keyed by file
   * number.
   */
  readonly #unchecked = new Map<number, Table>()
  /** Monotonic time of each table's last verification, keyed by file number. */
  readonly #verifiedMs = new Map<number, number>()
  readonly #corrupt = new Set<number>()
  /** The live tables as of the last background scrub step. */
  #known: readonly Table[] = []
  /** Monotonic time at which the verification of all known tables expires. */
  #expiresAtMs: number
  #hasBegun = false
  /**
   * A pending call to {@link noteLogEnd} that has not measured the log yet, so later calls can
   * share its result.
   */
  #nextNote: Promise<void> | undefined
  #corruption: DpsError | undefined
  onCorruption: (error: DpsError) => void = () => {}
  /** A background scrub error that has not been reported yet. */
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

  /**
   * Runs the startup checks. Call it before LevelDB opens the files.
   *
   * @throws DATA_LOSS if a table is corrupt, or UNAVAILABLE if all tables must be verified and one
   *   can't be read
   */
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
      // Release compacted tables first, because opening the database may need their disk space.
      for (const table of merged.slice(0, MERGED_AT_START_MAX)) await this.#tryTable(table, read)
      // Verify any table now that can't be hard-linked, for example on exFAT.
      for (const table of await this.#link(this.#unchecked.values()))
        await this.#tryTable(table, read)
      if (this.#corruption !== undefined) throw this.#corruption
    }
    await this.#save()
  }

  /**
   * Clears the recorded log position. Call it once LevelDB has opened the database, which flushes
   * the logs to tables.
   */
  async opened(): Promise<void> {
    this.#progress.logEnd = 'none'
    await this.#save()
  }

  async end(): Promise<void> {
    await this.#reading.close()
    if (!this.#hasBegun) return
    // After corruption, leave `isOpen` set so that the next startup verifies all tables instead of
    // a sample.
    if (this.#corruption === undefined) this.#progress.isOpen = false
    await this.#save()
  }

  /**
   * Lists the tables that LevelDB has compacted and that survive only as hard links. Their key
   * ranges are no longer known.
   */
  async #merged(): Promise<Table[]> {
    const names = await readdir(this.#path).catch((): string[] => [])
    const present = new Set(names)
    return names
      .filter((name) => name.endsWith(UNCHECKED))
      .map((name) => ({ name: name.slice(0, -UNCHECKED.length), number: numberOf(name) }))
      .filter(({ name }) => !present.has(name))
      .map((table) => ({ ...table, ...ALL_KEYS, isMerged: true }))
  }

  /**
   * Creates a hard link for each table that doesn't have one yet.
   *
   * @returns the tables for which no link could be created
   */
  async #link(tables: Iterable<Table>): Promise<Table[]> {
    const names = new Set(await readdir(this.#path).catch((): string[] => []))
    const failed: Table[] = []
    for (const table of tables) {
      if (this.#corruption !== undefined || names.has(table.name + UNCHECKED)) continue
      const path = join(this.#path, table.name)
      await link(path, path + UNCHECKED).catch(() => failed.push(table))
    }
    return failed
  }

  /**
   * Ensures that every table has a hard link. Copying a folder can turn the links into independent
   * files, so those are replaced.
   */
  async #linkAll(tables: readonly Table[]): Promise<void> {
    for (const { name } of tables) {
      const stats = await stat(join(this.#path, name)).catch(() => undefined)
      if (stats?.nlink === 1) await rm(join(this.#path, name + UNCHECKED), { force: true })
    }
    await this.#link(tables)
  }

  /**
   * Verifies the tables that LevelDB has compacted, so that their links can be removed and their
   * space freed.
   */
  async #checkMerged(): Promise<void> {
    const read = fileReader()
    for (const table of await this.#merged()) await this.#tryTable(table, read)
  }

  /**
   * Runs one background step, which verifies the next tables that are due.
   *
   * @returns whether more tables are already due
   */
  step(): Promise<boolean> {
    return this.#reading.run(async () => {
      await this.#checkMerged()
      this.#known = await liveTables(this.#path)
      if (this.#init.checksMerges) await this.#linkAll(this.#known)
      for (const [number, atMs] of this.#verifiedMs) {
        if (this.#clock.monotonicMs() - atMs > DISK_IDLE_INTERVAL_MS)
          this.#verifiedMs.delete(number)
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
      if (this.#corrupt.has(table.number)) throw this.#corruption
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
      if (this.#corrupt.has(table.number)) throw this.#corruption
    }
  }

  /**
   * Marks all known tables as unverified once an hour. A table that hasn't been read recently may
   * have been evicted from the page cache, so LevelDB would read it from disk again.
   */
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
    if ((this.#corruption ?? failure) !== undefined) throw this.#corruption ?? failure
  }

  noteLogEnd(): Promise<void> {
    this.#nextNote ??= this.#saving
      .run(async () => {
        this.#nextNote = undefined
        // If the measurement fails, the position must be recorded as unknown, which is different
        // from `'none'`.
        delete this.#progress.logEnd
        this.#progress.logEnd = await syncedLogEnd(this.#path)
      })
      .catch(() => {})
      .then(() => this.#save())
    return this.#nextNote
  }

  /**
   * Verifies a table like `#checkTable`, but saves a disk error for the worker to report instead of
   * throwing it.
   */
  async #tryTable(table: Table, read: ReadFile): Promise<void> {
    await this.#checkTable(table, read).catch((error) => {
      this.failure = error
    })
  }

  /**
   * Reads and verifies a table, and reports it if it is corrupt.
   *
   * @throws UNAVAILABLE if the disk fails
   */
  async #checkTable(table: Table, read: ReadFile): Promise<void> {
    const path = join(this.#path, table.name)
    const readIfThere = (path: string) => read(path).catch((error) => unlessMissing(path, error))
    await this.#judge(table, (await readIfThere(path)) ?? (await readIfThere(path + UNCHECKED)))
  }

  /**
   * Verifies the bytes of a table and records the result synchronously. The promise resolves once
   * the table's hard link, if no longer needed, has been removed.
   *
   * @param file undefined if LevelDB has replaced the table in the meantime. LevelDB reports lost
   *   tables itself
   */
  async #judge(table: Table, file: Buffer | undefined): Promise<void> {
    const { name, number, isMerged } = table
    if (this.#corrupt.has(number)) return
    if (file === undefined || isIntactTable(file)) {
      this.#verifiedMs.set(number, this.#clock.monotonicMs())
      const wasUnchecked = this.#unchecked.delete(number)
      if (isMerged || (wasUnchecked && !this.#init.checksMerges))
        await rm(join(this.#path, name + UNCHECKED)).catch(() => {})
      return
    }
    this.#unchecked.set(number, table)
    this.#corrupt.add(number)
    this.#corruption ??= corruptDatabase(this.#path, name)
    this.#progress.crashes = CRASHES_SUSPECT
    for (const listener of corruptTableListeners) listener(join(this.#path, name))
    this.onCorruption(this.#corruption)
  }

  /**
   * Continues the scrub pass by verifying about `stepBytes` of tables. Each table is allotted a
   * share of the scrub period in proportion to its size.
   *
   * @returns whether more tables are due
   */
  async #continuePass(isDue: (dueMs: number) => boolean): Promise<boolean> {
    const progress = this.#progress
    const tables = await liveTables(this.#path)
    const allBytes = tables.reduce((sum, { bytes }) => sum + bytes, 0)
    const nowMs = this.#clock.now()
    const read = fileReader()
    for (let bytes = 0; bytes < allBytes; ) {
      const table = tables.find(({ number }) => number < progress.below) ?? tables[0]!
      // Clamp the start time: the clock may have moved backwards, and a long pause should cost at
      // most one pass.
      const fromMs = Math.max(nowMs - PERIOD_MS, Math.min(nowMs, progress.doneUntilMs))
      const dueMs = fromMs + Math.ceil((PERIOD_MS * table.bytes) / allBytes)
      if (progress.doneUntilMs > nowMs) progress.doneUntilMs = nowMs
      if (!isDue(dueMs)) break
      if (bytes >= this.#init.stepBytes) return true
      await this.#tryTable(table, read)
      if (this.#corruption !== undefined) break
      bytes += table.bytes
      progress.below = table.number
      progress.doneUntilMs = Math.min(nowMs, dueMs)
    }
    return false
  }

  /**
   * Saves the scrub progress. The write is not synced and errors are ignored, because an unrecorded
   * check is simply repeated.
   */
  #save(): Promise<void> {
    const write = () => writeFile(join(this.#path, PROGRESS_FILE), JSON.stringify(this.#progress))
    return this.#saving.run(write).catch(() => {})
  }
}

/**
 * Returns the end position of the newest log. The log is synced first, so that a power failure
 * can't leave it shorter.
 */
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

/**
 * Handles a read error by returning undefined if the file doesn't exist.
 *
 * @throws UNAVAILABLE for any error other than ENOENT
 */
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

/**
 * Compares two keys bytewise. Each lookup compares its key with all unverified tables, and most
 * keys differ early, so this loop is faster than a native call.
 */
function compare(a: Uint8Array, b: Uint8Array): number {
  const length = Math.min(a.length, b.length)
  for (let at = 0; at < length; at++) if (a[at] !== b[at]) return a[at]! - b[at]!
  return a.length - b.length
}
