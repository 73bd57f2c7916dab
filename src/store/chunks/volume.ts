/** One LevelDB database with a range of the chunk log. It can be read whether it is open or not. */
import { existsSync } from 'node:fs'
import { readdir, rename, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { DpsError, toDpsError } from '../../base/index.js'
import {
  fileBytes,
  isUnreadable,
  type LevelDb,
  levelBytes,
  levelDb,
  levelError,
  levelMessage,
  ManifestError,
  type OpenTables,
  openLevel,
} from '../../leveldb/index.js'
import type { PartOfChunk } from './chunk-store.js'
import { sharedReads } from './shared-reads.js'
import { TableReader } from './table-reader.js'

const NAME_DIGITS = 16
/** A volume gets this ending before its files are deleted, so that a crash leaves no damaged one. */
const DELETED = '.deleted'

export class Volume {
  /** Its records have this sequence or a larger one, and a smaller one than the next volume. */
  readonly first: number
  readonly path: string
  /** Why the database as a whole can't be used. It is then left as it is, until a person has it repaired. */
  damage: DpsError | undefined
  /** The size of its files while it is closed. Undefined: not measured. */
  closedBytes: number | undefined
  readonly #tables: TableReader
  #opened: { db: LevelDb; reads: ReturnType<typeof sharedReads> } | undefined
  /** Reads through LevelDB, which closing waits for. */
  readonly #reading = new Set<Promise<unknown>>()
  /** Set while it is opened, closed or deleted. */
  #switching: Promise<unknown> | undefined
  #switches = 0
  #isDeleted = false

  constructor(path: string, first: number, tables: OpenTables) {
    this.first = first
    this.path = path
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

  /** Ends deletions that were interrupted. */
  static async sweep(folder: string): Promise<void> {
    for (const name of await readdir(folder)) {
      if (name.endsWith(DELETED)) await rm(join(folder, name), { recursive: true, force: true })
    }
  }

  get isOpen(): boolean {
    return this.#opened !== undefined
  }

  get db(): LevelDb {
    if (this.#opened === undefined) throw new DpsError('UNAVAILABLE', `${this.path} is not open`)
    return this.#opened.db
  }

  /**
   * Opening writes to the disk. Call this, {@link close} and {@link delete} one after the other.
   *
   * @throws the errors of `levelError`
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
      const db = await openLevel(make, this.path).catch((error) => {
        throw this.noteFailure(error)
      })
      const reads = sharedReads(async (keys) => db.getMany(keys, { fillCache: false }))
      this.#opened = { db, reads }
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

  async #switch(work: () => Promise<void>): Promise<void> {
    this.#switches++
    const done = work().finally(() => this.#tables.forget())
    this.#switching = done.catch(() => {})
    await done.finally(() => {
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

  /** @throws LevelDB's own errors while it is open, and otherwise DATA_LOSS for all that can't be read on a disk that is there */
  async read(key: Uint8Array, sizeBytes: number): Promise<Uint8Array | undefined> {
    for (;;) {
      while (this.#switching !== undefined) await this.#switching
      if (this.#isDeleted) return undefined
      if (this.#opened !== undefined) {
        const reading = this.#opened.reads.add({ key, sizeBytes })
        this.#reading.add(reading)
        return reading.finally(() => this.#reading.delete(reading))
      }
      // If LevelDB has replaced tables meanwhile, a failure says nothing.
      const switches = this.#switches
      try {
        const value = await this.#tables.read(key)
        if (value !== undefined || switches === this.#switches) return value
      } catch (cause) {
        if (switches !== this.#switches) continue
        if (cause instanceof ManifestError) throw this.noteFailure(cause)
        throw this.#unlessAway(new DpsError('DATA_LOSS', toDpsError(cause).message, { cause }))
      }
    }
  }

  /** See {@link TableReader.readPart}. */
  readPart(
    key: Uint8Array,
    part: PartOfChunk & { valueBytes: number },
  ): Promise<Uint8Array | undefined> {
    return this.#tables.readPart(key, part, { mayChange: this.isOpen })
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
