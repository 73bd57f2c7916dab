/**
 * A volume is one LevelDB database that holds a range of the chunk log. Its records can be read
 * whether or not the database is open.
 */
import { existsSync } from 'node:fs'
import { readdir, rename, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { DpsError, isMemoryTight, toDpsError } from '../../base/index.js'
import {
  type ChangedRange,
  corruptDatabase,
  DELETED,
  fileBytes,
  hasReturnedTables,
  isUnreadable,
  type LevelDb,
  levelBytes,
  levelDb,
  levelError,
  levelMessage,
  listTables,
  type OpenTables,
  openLevel,
  repairLevel,
} from '../../leveldb/index.js'
import { carvers, type Locate } from './carving.js'
import type { PartOfChunk } from './chunk-store.js'
import { sequenceOfKey } from './keys.js'
import { sharedReads } from './shared-reads.js'
import { TableReader } from './table-reader.js'
import { VerifiedTables } from './verified-tables.js'

const NAME_DIGITS = 16
/**
 * LevelDB's smallest limit of open files, which applies if memory is tight. LevelDB maps each table
 * that it has written or read, and the kernel charges a container about 10 kB for each mapping.
 */
const TIGHT_OPEN_FILES = 74

interface Opened {
  db: LevelDb
  reads: ReturnType<typeof sharedReads>
  /**
   * The highest key at the time the volume was opened. Opening flushes the logs to tables, so only
   * higher keys can be in the memtable.
   */
  lastKey: Uint8Array | undefined
}

/** Opens, reads, repairs and deletes one volume of the chunk log. */
export class Volume {
  /**
   * The first sequence number of the volume's range, which extends up to the start of the next
   * volume.
   */
  readonly first: number
  readonly path: string
  /**
   * The error that makes the whole volume unusable, if it is missing or its repair failed. The next
   * startup tries to use the volume again.
   */
  corruption: DpsError | undefined
  /**
   * Size of the volume on disk, in bytes, while it is closed. Undefined if it has not been
   * measured.
   */
  closedBytes: number | undefined
  readonly verified: VerifiedTables
  readonly #tables: TableReader
  #opened: Opened | undefined
  /** Reads that are in progress through LevelDB. Closing waits for them. */
  readonly #reading = new Set<Promise<unknown>>()
  /** Set while the volume is being opened, closed, repaired or deleted. */
  #switching: Promise<unknown> | undefined
  #switches = 0
  #isDeleted = false

  constructor(path: string, first: number, tables: OpenTables) {
    this.first = first
    this.path = path
    this.verified = new VerifiedTables(path)
    this.#tables = new TableReader(path, tables)
  }

  /**
   * Returns the path of a volume, whose folder is named after its zero-padded first sequence
   * number.
   */
  static pathOf(folder: string, first: number): string {
    return join(folder, String(first).padStart(NAME_DIGITS, '0'))
  }

  /** Returns the first sequence number of each volume in a folder, in ascending order. */
  static async list(folder: string): Promise<number[]> {
    const names = (await readdir(folder)).filter((name) => /^\d{16}$/.test(name))
    return names.map(Number).sort((a, b) => a - b)
  }

  /** Whether the volume's LevelDB database is open. Reads work either way. */
  get isOpen(): boolean {
    return this.#opened !== undefined
  }

  /**
   * The volume's open LevelDB database.
   *
   * @throws UNAVAILABLE if the volume is closed
   */
  get db(): LevelDb {
    if (this.#opened === undefined) throw new DpsError('UNAVAILABLE', `${this.path} is not open`)
    return this.#opened.db
  }

  /**
   * The highest key at the time the volume was opened. Undefined if the volume was empty or is
   * closed.
   */
  get lastKey(): Uint8Array | undefined {
    return this.#opened?.lastKey
  }

  /**
   * Checks whether a sequence number belongs to the range that was written after the volume was
   * opened.
   */
  isWrittenSinceOpen(sequence: number): boolean {
    const { lastKey } = this
    return this.isOpen && (lastKey === undefined || sequence > sequenceOfKey(lastKey))
  }

  /**
   * Verifies and opens the database, which writes to the disk. Calls of this method, {@link close},
   * {@link repair} and {@link delete} must not overlap.
   *
   * @throws DATA_LOSS if the volume needs a repair, and the other errors described at `levelError`
   */
  async open(options: { tableBytes: number; createIfMissing: boolean }): Promise<void> {
    if (this.isOpen) return
    const { tableBytes, createIfMissing } = options
    const make = () =>
      levelDb(this.path, {
        writeBufferSize: tableBytes,
        maxFileSize: tableBytes,
        // Large chunks bypass the block cache, so a small cache is enough.
        cacheSize: 1024 * 1024,
        ...(isMemoryTight() && { maxOpenFiles: TIGHT_OPEN_FILES }),
        createIfMissing,
      })
    await this.#switch(async () => {
      const db = await openLevel(make, this.path, {
        beforeOpen: async (files) => {
          if (hasReturnedTables(files))
            throw corruptDatabase(
              this.path,
              'it contains tables that were missing during its last repair',
            )
          await this.verified.forOpening([...files.manifest.tables.values()])
        },
      })
      const tables = await listTables(this.path).catch(async (error) => {
        await db.close()
        throw error
      })
      const [lastKey] = [...tables.values()].map(({ last }) => last).sort((a, b) => b.compare(a))
      const reads = sharedReads(async (keys) => db.getMany(keys, { fillCache: false }))
      this.#opened = { db, reads, lastKey }
      this.closedBytes = undefined
    })
  }

  /**
   * Closes the database after the reads in progress have finished. Does nothing if it is already
   * closed.
   */
  async close(): Promise<void> {
    const db = this.#opened?.db
    if (db === undefined) return
    this.#opened = undefined
    await this.#switch(async () => {
      await this.readsSettled()
      await db.close()
    })
  }

  /**
   * Closes the volume and salvages all intact records from its corrupt files. See `repairLevel`.
   *
   * @returns the key ranges in which records may have been lost or recovered
   */
  async repair(locate: Locate): Promise<ChangedRange[]> {
    await this.close()
    const { corrupt } = this.verified
    return this.#switch(async () => {
      // Close the tables first, because Windows can't rename open files.
      await this.#tables.forget()
      const options = { corruptTables: [...corrupt], ...carvers(this.first, locate) }
      const changed = await repairLevel(this.path, options)
      corrupt.clear()
      this.closedBytes = undefined
      return changed
    })
  }

  /** Waits for the reads that are currently in progress through LevelDB. */
  async readsSettled(): Promise<void> {
    await Promise.allSettled(this.#reading)
  }

  /**
   * Closes the volume and deletes its folder. The folder is renamed first, so that a crash can't
   * leave a partial volume.
   */
  async delete(): Promise<void> {
    await this.close()
    await this.#switch(async () => {
      // Close the tables first, because Windows can't rename a folder that contains open files.
      await this.#tables.forget()
      await rename(this.path, `${this.path}${DELETED}`)
      this.#isDeleted = true
    })
    // Any leftovers are deleted at the next startup.
    await rm(`${this.path}${DELETED}`, { recursive: true, force: true }).catch(() => {})
  }

  async #switch<T>(work: () => Promise<T>): Promise<T> {
    this.#switches++
    const done = work().finally(() => this.#tables.forget())
    this.#switching = done.catch(() => {})
    return done.finally(() => {
      this.#switching = undefined
    })
  }

  /**
   * Converts an error like `levelError`, and sets {@link corruption} if the error means that the volume
   * is corrupt or unreadable.
   */
  noteFailure(error: unknown): DpsError {
    const found = isUnreadable(error)
      ? new DpsError('DATA_LOSS', `${this.path} can't be read: ${levelMessage(error)}`, {
          cause: error,
        })
      : levelError(error, this.path)
    const failure = this.#unlessAway(found)
    if (failure.code === 'DATA_LOSS') this.corruption ??= failure
    return failure
  }

  /**
   * Converts an error to UNAVAILABLE if the disk is not mounted, because a missing file then
   * doesn't indicate corruption.
   */
  #unlessAway(cause: DpsError): DpsError {
    if (existsSync(dirname(this.path))) return cause
    return new DpsError('UNAVAILABLE', `the disk holding ${this.path} is missing`, { cause })
  }

  /**
   * Reads a record directly from the tables. It falls back to LevelDB only for a record that is
   * newer than the cached table list.
   *
   * @throws DATA_LOSS if the record is unreadable although the disk is mounted. LevelDB's errors
   *   are passed through
   */
  async read(key: Uint8Array, sizeBytes: number): Promise<Uint8Array | undefined> {
    for (;;) {
      while (this.#switching !== undefined) await this.#switching
      if (this.#isDeleted) return undefined
      // If LevelDB replaces tables during the read, a failure is inconclusive and the read is
      // retried.
      const switches = this.#switches
      try {
        const value = await this.#tables.read(key, sizeBytes, { mayChange: this.isOpen })
        if (value !== undefined) return value
      } catch (cause) {
        if (switches !== this.#switches) continue
        throw this.#unlessAway(new DpsError('DATA_LOSS', toDpsError(cause).message, { cause }))
      }
      if (switches !== this.#switches) continue
      if (!this.isWrittenSinceOpen(sequenceOfKey(key))) return undefined
      const reading = this.#opened!.reads.add({ key, sizeBytes })
      this.#reading.add(reading)
      return reading.finally(() => this.#reading.delete(reading))
    }
  }

  /**
   * Reads a record synchronously, blocking the event loop. Returns undefined if the caller must
   * fall back to {@link read}.
   */
  readSync(key: Uint8Array, sizeBytes: number): Uint8Array | undefined {
    const found = this.#tables.readSync(key, sizeBytes)
    if (found !== 'unlisted') return found
    return this.isWrittenSinceOpen(sequenceOfKey(key)) ? this.db.getSync(key) : undefined
  }

  /** Reads a byte range of a record without verifying it. See {@link TableReader.readPart}. */
  readPart(
    key: Uint8Array,
    part: PartOfChunk & { valueBytes: number },
  ): Promise<Uint8Array | undefined> {
    return this.#tables.readPart(key, part, { mayChange: this.isOpen })
  }

  /**
   * Invalidates the cached table list. Call it after a flush, so that the flushed records are read
   * from their new table.
   */
  noteNewTables(): void {
    this.#tables.invalidate()
  }

  /**
   * Closes the cached tables. Call it after a compaction, so that the space of the deleted tables
   * is freed.
   */
  forgetTables(): Promise<void> {
    return this.#tables.forget()
  }

  /**
   * Returns the size of the volume on disk, in bytes. For a closed volume, the files are measured
   * once and the result is cached.
   */
  async usedBytes(): Promise<number> {
    if (this.isOpen) return levelBytes(this.db, this.path)
    if (this.closedBytes !== undefined) return this.closedBytes
    const switches = this.#switches
    const isSettled = this.#switching === undefined
    const bytes = await fileBytes(this.path)
    if (isSettled && switches === this.#switches) this.closedBytes = bytes
    return bytes
  }
}
