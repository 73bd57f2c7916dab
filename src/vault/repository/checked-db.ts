/** A local LevelDB whose values begin with their CRC-32C. Nothing is synced, so it only suits what can be computed again. */
import { mkdir, rm } from 'node:fs/promises'
import { crc32c, DpsError, memoryFor, toDpsError, yieldEvery } from '../../base/index.js'
import { levelDb, levelError, openScrubbed, type ScrubbedDb } from '../../leveldb/index.js'

/** Without a value, the row is deleted. */
export type DbChange = [key: Buffer, value: Uint8Array | undefined]

const sizes = () => ({
  writeBufferSize: memoryFor('vaultIndex'),
  maxFileSize: 8 << 20,
  cacheSize: memoryFor('vaultIndex'),
})
/** Looking up this many rows takes about two milliseconds. */
export const TURN_LOOKUPS = 256

/** Methods throw RESOURCE_EXHAUSTED if the disk is full, and UNAVAILABLE if the database is damaged. */
export class CheckedDb {
  /** After a failure, the database must be opened anew. With DATA_LOSS, closing deletes it. */
  failure: DpsError | undefined
  readonly #path: string
  readonly #db: ScrubbedDb

  private constructor(path: string, db: ScrubbedDb) {
    this.#path = path
    this.#db = db
  }

  /** Replaces a damaged database by an empty one. */
  static async open(path: string): Promise<CheckedDb> {
    const open = async () => {
      await mkdir(path, { recursive: true, mode: 0o700 })
      // After damage, the next read fails.
      const scrubbing = { name: 'vault-index-scrub', onDamage: () => {} }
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

  get(key: Buffer): Buffer | undefined {
    try {
      this.#db.verifySync(key)
      const value = this.#db.getSync(key)
      return value && checked(value)
    } catch (error) {
      throw this.#failed(error)
    }
  }

  /** The rows whose keys begin with the prefix, in the order of their keys. */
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

  /** All or nothing. */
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

  /** Deletes the rows whose keys begin with the prefix. It only sets {@link failure} if that fails. */
  async clear(prefix: string): Promise<void> {
    await this.#db.clear(rangeOf(prefix)).catch((error) => this.#failed(error))
  }

  async close(): Promise<void> {
    await this.#db.close()
    if (this.failure?.code === 'DATA_LOSS') await rm(this.#path, { recursive: true, force: true })
  }

  /** Never DATA_LOSS, which callers take for damage in the vault. */
  #failed(error: unknown): DpsError {
    this.failure ??= levelError(error, this.#path)
    const { code, message } = this.failure
    return code === 'DATA_LOSS'
      ? new DpsError('UNAVAILABLE', message, { hint: 'try again' })
      : this.failure
  }
}

/** @param prefix ASCII */
function rangeOf(prefix: string) {
  const lt = Buffer.from(prefix)
  lt[lt.length - 1]!++
  return { gte: Buffer.from(prefix), lt }
}

/** LevelDB returns flipped bits without a word, and a prune would then keep the wrong blob. */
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
