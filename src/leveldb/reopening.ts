/**
 * A LevelDB database that recovers from a full disk without a restart of the node.
 *
 * After a failed write, LevelDB may acknowledge later writes and then lose them. So after the first
 * failure, this database rejects writes but continues to serve reads. It reopens its files once the
 * disk has free space again.
 */
import {
  type AbstractBatchOperation,
  AbstractIterator,
  type AbstractIteratorOptions,
  AbstractLevel,
} from 'abstract-level'
import type { Level } from 'level'
import { type DpsError, fileSystemSpace } from '../base/index.js'
import { levelError } from './database.js'
import { durableLevel } from './durable-level.js'
import { runGuards } from './guards.js'
import { listTables } from './manifest.js'
import { writeBatch } from './write-batch.js'

/**
 * Minimum free space, in bytes, needed to reopen the database. On open, LevelDB flushes the
 * existing write-ahead log to a table, which can be as large as two write buffers.
 */
const FREE_BYTES_MIN = 16 * 2 ** 20
/** Minimum interval between attempts to reopen the database. */
const RETRY_MS = 1_000

export type Format = string | Uint8Array
export type Files = Level<Format, Format>
export interface Encodings {
  keyEncoding: 'utf8' | 'view'
  valueEncoding: 'utf8' | 'view'
}
export interface ReopeningInit extends Encodings {
  /**
   * Size of LevelDB's write buffer, in bytes. Must not exceed 8 MiB.
   * @default 4 MiB
   */
  writeBufferSize?: number
}
export type Range = AbstractIteratorOptions<Format, Format> & Encodings

type FilesIterator = AbstractIterator<Files, Format, Format>

/**
 * A database that rejects writes after a write has failed, and reopens its files once the disk has
 * free space. Until then, writes throw the error from `levelError`, for example RESOURCE_EXHAUSTED.
 */
export type ReopeningLevel<K, V> = Level<K, V> & {
  /**
   * Returns the error that writes currently fail with, or undefined if the database is writable.
   * Calling it also triggers a recovery attempt.
   */
  problem(): DpsError | undefined
}

/** Tries to free up space until the disk has at least `neededBytes` available. */
export type FreeUpSpace = (neededBytes: number) => Promise<unknown>

/**
 * Creates an unopened {@link ReopeningLevel}, as a replacement for `new Level(path)`.
 *
 * @param freeUpSpace called to free up space before the database is reopened after a failure
 */
export function reopeningLevel<K, V>(
  path: string,
  options: ReopeningInit,
  freeUpSpace?: FreeUpSpace,
): ReopeningLevel<K, V> {
  // `Reopening` has the same methods and options as `Level`, but is a different class.
  return new Reopening<K, V>(path, options, freeUpSpace) as unknown as ReopeningLevel<K, V>
}

/**
 * Implements {@link ReopeningLevel} by delegating to an underlying LevelDB instance, which it
 * replaces after a failed write.
 */
export class Reopening<K, V> extends AbstractLevel<Format, K, V> {
  readonly #path: string
  readonly #freeUpSpace: FreeUpSpace | undefined
  readonly #newFiles: () => Files
  #files: Files
  #failure: DpsError | undefined
  #reopening: Promise<void> | undefined
  #triedAtMs = Number.NEGATIVE_INFINITY

  constructor(path: string, init: ReopeningInit, freeUpSpace: FreeUpSpace | undefined) {
    const { writeBufferSize = 4 * 2 ** 20, ...encodings } = init
    super({ encodings: { utf8: true, view: true }, has: true }, encodings)
    this.#newFiles = () => durableLevel(path, { writeBufferSize })
    this.#path = path
    this.#freeUpSpace = freeUpSpace
    this.#files = this.#newFiles()
  }

  /** Returns the error that writes currently fail with, if any, and triggers a recovery attempt. */
  problem(): DpsError | undefined {
    this.#reopenSoon()
    return this.#failure
  }

  /** Opens the underlying database. */
  async _open(): Promise<void> {
    await this.#files.open()
  }

  /** Waits for any reopen in progress, then closes the underlying database. */
  async _close(): Promise<void> {
    await this.#reopening
    await this.#files.close()
  }

  /** Reads one value, after waiting for any reopen in progress. */
  async _get(key: Format, options: Encodings): Promise<Format | undefined> {
    return (await this.#readable()).get(key, options)
  }

  /** Reads several values, after waiting for any reopen in progress. */
  async _getMany(keys: Format[], options: Encodings): Promise<(Format | undefined)[]> {
    return (await this.#readable()).getMany(keys, options)
  }

  /** Checks whether a key exists, using {@link _hasMany}. */
  async _has(key: Format, options: Encodings): Promise<boolean> {
    return (await this._hasMany([key], options))[0]!
  }

  /**
   * Checks which keys exist by reading their values, because classic-level's own implementation
   * scans all tombstones that follow each key. See findings/classic-level-has-walks-tombstones.sh.
   */
  async _hasMany(keys: Format[], options: Encodings): Promise<boolean[]> {
    const values = await this._getMany(keys, { ...options, valueEncoding: 'view' })
    return values.map((value) => value !== undefined)
  }

  /**
   * Creates an iterator over the underlying database. The iterator fails if the database is
   * reopened while it is in use.
   */
  _iterator(options: Range): Iterator {
    const files: FilesIterator = this.#files.iterator(options)
    return new Iterator(this, options, files)
  }

  /** Writes one row. Rejects if an earlier write failed and the database has not recovered yet. */
  _put(key: Format, value: Format, options: Encodings): Promise<void> {
    return this.#write((files) => files.put(key, value, options))
  }

  /** Deletes one row. Rejects if an earlier write failed and the database has not recovered yet. */
  _del(key: Format, options: Encodings): Promise<void> {
    return this.#write((files) => files.del(key, options))
  }

  /**
   * Applies a batch atomically. Rejects if an earlier write failed and the database has not
   * recovered yet.
   */
  _batch(
    operations: AbstractBatchOperation<Files, Format, Format>[],
    options: object,
  ): Promise<void> {
    return this.#write((files) => writeBatch(files, operations, options))
  }

  /**
   * Deletes a key range. Rejects if an earlier write failed and the database has not recovered yet.
   */
  _clear(options: Range): Promise<void> {
    return this.#write((files) => files.clear(options))
  }

  async #readable(): Promise<Files> {
    await this.#reopening
    return this.#files
  }

  /**
   * Runs a write, unless an earlier write failed and the database has not been reopened since.
   *
   * @throws RESOURCE_EXHAUSTED while the disk is full, and UNAVAILABLE after other failures
   */
  async #write(work: (files: Files) => Promise<void>): Promise<void> {
    this.#reopenSoon()
    await this.#reopening
    if (this.#failure !== undefined) throw this.#failure
    try {
      await work(this.#files)
    } catch (error) {
      this.#failure ??= levelError(error, this.#path)
      throw this.#failure
    }
  }

  #reopenSoon(): void {
    const now = performance.now()
    if (this.#failure === undefined || this.#reopening !== undefined) return
    if (now - this.#triedAtMs < RETRY_MS) return
    this.#triedAtMs = now
    this.#reopening = this.#reopen().finally(() => {
      this.#reopening = undefined
    })
  }

  async #reopen(): Promise<void> {
    try {
      await runGuards(this.#path)
      await this.#freeUpSpace?.(1.5 * FREE_BYTES_MIN)
      const { freeBytes } = await fileSystemSpace(this.#path)
      if (freeBytes < FREE_BYTES_MIN) return
      // Throws if MANIFEST is corrupt. The logs are not checked, because the failed write may have
      // left a hole in one.
      await listTables(this.#path)
      await this.#files.close()
      this.#files = this.#newFiles()
      await this.#files.open()
      this.#failure = undefined
    } catch (error) {
      this.#failure = levelError(error, this.#path)
    }
  }
}

/**
 * Delegates to an iterator of the underlying database. It fails if the database is reopened during
 * the iteration.
 */
class Iterator extends AbstractIterator<unknown, Format, Format> {
  readonly #files: FilesIterator

  constructor(db: unknown, options: Range, files: FilesIterator) {
    super(db, options)
    this.#files = files
  }

  _next(): Promise<[Format, Format] | undefined> {
    return this.#files.next()
  }

  _nextv(size: number): Promise<[Format, Format][]> {
    return this.#files.nextv(size)
  }

  _all(): Promise<[Format, Format][]> {
    return this.#files.all()
  }

  _seek(target: Format, options: Encodings): void {
    this.#files.seek(target, options)
  }

  _close(): Promise<void> {
    return this.#files.close()
  }
}
