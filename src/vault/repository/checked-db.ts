/**
 * A local LevelDB that prefixes each value with its CRC-32C. Writes are not synced to disk, so it
 * is suitable only for data that can be recomputed.
 */
import { mkdir, rm } from 'node:fs/promises'
import { crc32c, DpsError, memoryFor, toDpsError, yieldEvery } from '../../base/index.js'
import { levelDb, levelError, openScrubbed, type ScrubbedDb } from '../../leveldb/index.js'

/** One change in a write batch. An undefined value deletes the row. */
export type DbChange = [key: Buffer, value: Uint8Array | undefined]

const sizes = () => ({
  writeBufferSize: memoryFor('vaultIndex'),
  maxFileSize: 8 << 20,
  cacheSize: memoryFor('vaultIndex'),
})
/** Number of row lookups before yielding to the event loop. This takes about two milliseconds. */
export const TURN_LOOKUPS = 256

/**
 * A key-value store that verifies a checksum on every read. Its methods throw RESOURCE_EXHAUSTED if
 * the disk is full, and UNAVAILABLE if the database is corrupt.
 */
export class CheckedDb {
  /**
   * The first error with which the database failed. After a failure it must be reopened. If the
   * code is DATA_LOSS, closing the database deletes it.
   */
  failure: DpsError | undefined
  readonly #path: string
  readonly #db: ScrubbedDb

  private constructor(path: string, db: ScrubbedDb) {
    this.#path = path
    this.#db = db
  }

  /** Opens or creates the database at `path`. A corrupt database is replaced with an empty one. */
  static async open(path: string): Promise<CheckedDb> {
    const open = async () => {
      await mkdir(path, { recursive: true, mode: 0o700 })
      // No handler is needed, because the next read fails if the scrubber finds corruption.
      const scrubbing = { name: 'vault-index-scrub', onCorruption: () => {} }
      return new CheckedDb(path, await openScrubbed(() => levelDb(path, sizes()), path, scrubbing))
    }
    try {
      return await open()
    } catch (error) {
      if (toDpsError(error).code !== 'DATA_LOSS') throw error
      await rm(path, { recursive: true, force: true })
      return await open()
    }
  }

  /**
   * Synchronously reads and verifies the value of a key. Returns undefined if the key doesn't
   * exist.
   */
  get(key: Buffer): Buffer | undefined {
    try {
      this.#db.verifySync(key)
      const value = this.#db.getSync(key)
      return value && checked(value)
    } catch (error) {
      throw this.#failed(error)
    }
  }

  /** Yields the rows whose keys start with `prefix`, in key order. */
  async *rows(
    prefix: string,
    options: { reverse?: boolean; limit?: number } = {},
  ): AsyncGenerator<[key: Buffer, value: Buffer]> {
    try {
      await this.#db.verify([rangeOf(prefix)])
      for await (const [key, value] of this.#db.iterator({ ...rangeOf(prefix), ...options }))
        yield [Buffer.from(key), checked(value)]
    } catch (error) {
      throw this.#failed(error)
    }
  }

  /** Applies a batch of changes atomically. */
  async write(changes: readonly DbChange[]): Promise<void> {
    if (changes.length === 0) return
    try {
      const batch = this.#db.batch()
      const turn = yieldEvery(TURN_LOOKUPS)
      for (const [key, value] of changes) {
        if (value === undefined) batch.del(key)
        else batch.put(key, withChecksum(value))
        await turn()
      }
      await batch.write()
    } catch (error) {
      throw this.#failed(error)
    }
  }

  /**
   * Deletes the rows whose keys start with `prefix`. Errors are recorded in {@link failure} instead
   * of being thrown.
   */
  async clear(prefix: string): Promise<void> {
    await this.#db.clear(rangeOf(prefix)).catch((error) => this.#failed(error))
  }

  /** Closes the database, and deletes it if it was found to be corrupt. */
  async close(): Promise<void> {
    await this.#db.close()
    if (this.failure?.code === 'DATA_LOSS') await rm(this.#path, { recursive: true, force: true })
  }

  /**
   * Records a failure, and returns the error to throw. That error is never DATA_LOSS, which callers
   * would mistake for corruption in the vault.
   */
  #failed(error: unknown): DpsError {
    this.failure ??= levelError(error, this.#path)
    const { code, message } = this.failure
    return code === 'DATA_LOSS'
      ? new DpsError('UNAVAILABLE', message, { hint: 'try again' })
      : this.failure
  }
}

/** Returns the LevelDB range of all keys that start with `prefix`, which must be ASCII. */
function rangeOf(prefix: string) {
  const lt = Buffer.from(prefix)
  lt[lt.length - 1]!++
  return { gte: Buffer.from(prefix), lt }
}

/**
 * Prefixes a value with its CRC-32C. LevelDB can silently return flipped bits, which would make a
 * prune keep the wrong blob.
 */
function withChecksum(value: Uint8Array): Buffer {
  const stored = Buffer.allocUnsafe(4 + value.length)
  stored.set(value, stored.writeUInt32BE(crc32c(value)))
  return stored
}

function checked({ buffer, byteOffset, length }: Uint8Array): Buffer {
  const stored = Buffer.from(buffer, byteOffset, length)
  const value = stored.subarray(4)
  if (length >= 4 && stored.readUInt32BE() === crc32c(value)) return value
  throw new DpsError('DATA_LOSS', 'a local index is damaged')
}
