/** One LevelDB database with a range of the chunk log. It can be read whether it is open or not. */
import { existsSync } from 'node:fs'
import { readdir, rename, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { DpsError, toDpsError } from '../../base/index.js'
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

interface Opened {
  db: LevelDb
  reads: ReturnType<typeof sharedReads>
  /** The highest key when it was opened. Opening writes the logs as tables, so only higher keys can be in memory. */
  lastKey: Uint8Array | undefined
}

export class Volume {
  /** Its records have this sequence or a larger one, and a smaller one than the next volume. */
  readonly first: number
  readonly path: string
  /** Why the database as a whole can't be used: it is missing, or its repair has failed. The next start tries again. */
  damage: DpsError | undefined
  /** The size of its files while it is closed. Undefined: not measured. */
  closedBytes: number | undefined
  readonly verified: VerifiedTables
  readonly #tables: TableReader
  #opened: Opened | undefined
  /** Reads through LevelDB, which closing waits for. */
  readonly #reading = new Set<Promise<unknown>>()
  /** Set while it is opened, closed or deleted. */
  #switching: Promise<unknown> | undefined
  #switches = 0
  #isDeleted = false

  constructor(path: string, first: number, tables: OpenTables) {
    this.first = first
    this.path = path
    this.verified = new VerifiedTables(path)
    this.#tables = new TableReader(path, tables)
  }

  static pathOf(folder: string, first: number): string {
    return join(folder, String(first).padStart(NAME_DIGITS, '0'))
  }

  /** The first sequences of the volumes in a folder, in ascending order. */
  static async list(folder: string): Promise<number[]> {
    const names = (await readdir(folder)).filter((name) => /^\d{16}$/.test(name))
    return names.map(Number).sort((a, b) => a - b)
  }

  get isOpen(): boolean {
    return this.#opened !== undefined
  }

  get db(): LevelDb {
    if (this.#opened === undefined) throw new DpsError('UNAVAILABLE', `${this.path} is not open`)
    return this.#opened.db
  }

  /** The highest key that it had when it was opened. Undefined if it had none, or is closed. */
  get lastKey(): Uint8Array | undefined {
    return this.#opened?.lastKey
  }

  /** Whether records with this sequence were written since it was opened. */
  isWrittenSinceOpen(sequence: number): boolean {
    const { lastKey } = this
    return this.isOpen && (lastKey === undefined || sequence > sequenceOfKey(lastKey))
  }

  /**
   * Opening writes to the disk. Call this, {@link close}, {@link repair} and {@link delete} one after the other.
   *
   * @throws DATA_LOSS if it needs a repair, and the other errors of `levelError`
   */
  async open(options: { tableBytes: number; createIfMissing: boolean }): Promise<void> {
    if (this.isOpen) return
    const { tableBytes, createIfMissing } = options
    const make = () =>
      levelDb(this.path, {
        writeBufferSize: tableBytes,
        maxFileSize: tableBytes,
        // Large chunks are read without the cache, so it holds little worth keeping.
        cacheSize: 1024 * 1024,
        createIfMissing,
      })
    await this.#switch(async () => {
      const db = await openLevel(make, this.path, {
        beforeOpen: async (files) => {
          if (hasReturnedTables(files))
            throw corruptDatabase(this.path, 'it has tables that its last repair has not seen')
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
   * Closes it, and saves all intact records of its corrupt files. See `repairLevel`.
   *
   * @returns the ranges in which records may be lost, or are back
   */
  async repair(locate: Locate): Promise<ChangedRange[]> {
    await this.close()
    const { corrupt } = this.verified
    return this.#switch(async () => {
      // Windows renames no file that is open.
      await this.#tables.forget()
      const options = { corruptTables: [...corrupt], ...carvers(this.first, locate) }
      const changed = await repairLevel(this.path, options)
      corrupt.clear()
      this.closedBytes = undefined
      return changed
    })
  }

  /** Waits for the reads that LevelDB is doing now. */
  async readsSettled(): Promise<void> {
    await Promise.allSettled(this.#reading)
  }

  async delete(): Promise<void> {
    await this.close()
    await this.#switch(async () => {
      // Windows renames no folder with open files.
      await this.#tables.forget()
      await rename(this.path, `${this.path}${DELETED}`)
      this.#isDeleted = true
    })
    // What stays is deleted at the next start.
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

  /** Converts an error as `levelError` does, and notes it if the volume is damaged. */
  noteFailure(error: unknown): DpsError {
    const found = isUnreadable(error)
      ? new DpsError('DATA_LOSS', `${this.path} can't be read: ${levelMessage(error)}`, {
          cause: error,
        })
      : levelError(error, this.path)
    const failure = this.#unlessAway(found)
    if (failure.code === 'DATA_LOSS') this.damage ??= failure
    return failure
  }

  /** On a disk that isn't mounted, a missing file is no damage. */
  #unlessAway(cause: DpsError): DpsError {
    if (existsSync(dirname(this.path))) return cause
    return new DpsError('UNAVAILABLE', `the disk of ${this.path} is missing`, { cause })
  }

  /**
   * Reads a record from the tables. LevelDB is asked only for one that is newer than the list of tables.
   *
   * @throws DATA_LOSS for all that can't be read on a disk that is there, and LevelDB's own errors
   */
  async read(key: Uint8Array, sizeBytes: number): Promise<Uint8Array | undefined> {
    for (;;) {
      while (this.#switching !== undefined) await this.#switching
      if (this.#isDeleted) return undefined
      // If LevelDB has replaced tables meanwhile, a failure says nothing.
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

  /** Like {@link read}, but blocks the event loop. Undefined if that is not possible now. */
  readSync(key: Uint8Array, sizeBytes: number): Uint8Array | undefined {
    const found = this.#tables.readSync(key, sizeBytes)
    if (found !== 'unlisted') return found
    return this.isWrittenSinceOpen(sequenceOfKey(key)) ? this.db.getSync(key) : undefined
  }

  /** See {@link TableReader.readPart}. */
  readPart(
    key: Uint8Array,
    part: PartOfChunk & { valueBytes: number },
  ): Promise<Uint8Array | undefined> {
    return this.#tables.readPart(key, part, { mayChange: this.isOpen })
  }

  /** Call it after a flush, so that its records are read from their table. */
  noteNewTables(): void {
    this.#tables.outdate()
  }

  /** Call it after a compaction, so that the deleted tables free their space. */
  forgetTables(): Promise<void> {
    return this.#tables.forget()
  }

  /** The size of its files. Only the first call for a closed volume looks at each of them. */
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
