/**
 * A LevelDB database that recovers from a full disk without a restart of the node.
 *
 * After a failed write, LevelDB may confirm later writes and lose them. So after the first failure
 * this database refuses writes, but still answers reads. It opens its files again once the disk has
 * space.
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
import { passGuards } from './guards.js'
import { listTables } from './manifest.js'
import { writeBatch } from './write-batch.js'

/**
 * Free space needed to open the files. LevelDB then writes the log of the interrupted run to a
 * table, which can be as large as two write buffers.
 */
const FREE_BYTES_MIN = 16 * 2 ** 20
/** Time between two attempts to open the files again. */
const RETRY_MS = 1_000

export type Format = string | Uint8Array
export type Files = Level<Format, Format>
export interface Encodings {
  keyEncoding: 'utf8' | 'view'
  valueEncoding: 'utf8' | 'view'
}
export interface ReopeningInit extends Encodings {
  /** In bytes; at most 8 MiB. @default 4 MiB */
  writeBufferSize?: number
}
export type Range = AbstractIteratorOptions<Format, Format> & Encodings

type FilesIterator = AbstractIterator<Files, Format, Format>

/**
 * A database that refuses writes after a failed one, and opens its files again when the disk has space. Until then,
 * writes throw the error of `levelError`, for example RESOURCE_EXHAUSTED.
 */
export type ReopeningLevel<K, V> = Level<K, V> & {
  /**
   * The reason why writes fail at the moment. Calling this also starts a new attempt to recover.
   */
  problem(): DpsError | undefined
}

/** Tries to have so many bytes free on the disk. */
export type MakeRoom = (neededBytes: number) => Promise<unknown>

/**
 * Creates a database that is not open yet, like `new Level(path)`.
 *
 * @param makeRoom called before the files are opened again after a failure
 */
export function reopeningLevel<K, V>(
  path: string,
  options: ReopeningInit,
  makeRoom?: MakeRoom,
): ReopeningLevel<K, V> {
  // It has the same methods and options as Level, but is another class.
  return new Reopening<K, V>(path, options, makeRoom) as unknown as ReopeningLevel<K, V>
}

export class Reopening<K, V> extends AbstractLevel<Format, K, V> {
  readonly #path: string
  readonly #makeRoom: MakeRoom | undefined
  readonly #newFiles: () => Files
  #files: Files
  #failure: DpsError | undefined
  #reopening: Promise<void> | undefined
  #triedAtMs = Number.NEGATIVE_INFINITY

  constructor(path: string, init: ReopeningInit, makeRoom: MakeRoom | undefined) {
    const { writeBufferSize = 4 * 2 ** 20, ...encodings } = init
    super({ encodings: { utf8: true, view: true }, has: true }, encodings)
    this.#newFiles = () => durableLevel(path, { writeBufferSize })
    this.#path = path
    this.#makeRoom = makeRoom
    this.#files = this.#newFiles()
  }

  problem(): DpsError | undefined {
    this.#reopenSoon()
    return this.#failure
  }

  async _open(): Promise<void> {
    await this.#files.open()
  }

  async _close(): Promise<void> {
    await this.#reopening
    await this.#files.close()
  }

  async _get(key: Format, options: Encodings): Promise<Format | undefined> {
    return (await this.#readable()).get(key, options)
  }

  async _getMany(keys: Format[], options: Encodings): Promise<(Format | undefined)[]> {
    return (await this.#readable()).getMany(keys, options)
  }

  async _has(key: Format, options: Encodings): Promise<boolean> {
    return (await this._hasMany([key], options))[0]!
  }

  /** classic-level's own method walks over all deleted rows behind each key. See findings/classic-level-has-walks-tombstones.sh. */
  async _hasMany(keys: Format[], options: Encodings): Promise<boolean[]> {
    const values = await this._getMany(keys, { ...options, valueEncoding: 'view' })
    return values.map((value) => value !== undefined)
  }

  _iterator(options: Range): Iterator {
    const files: FilesIterator = this.#files.iterator(options)
    return new Iterator(this, options, files)
  }

  _put(key: Format, value: Format, options: Encodings): Promise<void> {
    return this.#write((files) => files.put(key, value, options))
  }

  _del(key: Format, options: Encodings): Promise<void> {
    return this.#write((files) => files.del(key, options))
  }

  _batch(
    operations: AbstractBatchOperation<Files, Format, Format>[],
    options: object,
  ): Promise<void> {
    return this.#write((files) => writeBatch(files, operations, options))
  }

  _clear(options: Range): Promise<void> {
    return this.#write((files) => files.clear(options))
  }

  async #readable(): Promise<Files> {
    await this.#reopening
    return this.#files
  }

  /** @throws RESOURCE_EXHAUSTED while the disk is full, UNAVAILABLE after another failure */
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
      await passGuards(this.#path)
      await this.#makeRoom?.(1.5 * FREE_BYTES_MIN)
      const { freeBytes } = await fileSystemSpace(this.#path)
      if (freeBytes < FREE_BYTES_MIN) return
      // Throws if MANIFEST is corrupt. The logs are not checked, because the failed write may have left a hole in one.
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

/** Passes everything on to an iterator over the files; fails if they are opened again meanwhile. */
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
