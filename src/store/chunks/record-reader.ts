/** Reads records from the log with limited concurrency, and verifies their CRCs. */
import { crc32, DpsError, Limit } from '../../base/index.js'
import type { Digest } from '../../content/index.js'
import { levelCode, levelMessage } from '../../leveldb/index.js'
import { arePartsIntact, PART_BYTES } from './checksums.js'
import type { PartOfChunk } from './chunk-store.js'
import type { Databases } from './databases.js'
import type { Location } from './keys.js'
import type { SyncReadLimiter } from './sync-read-limiter.js'

/**
 * Maximum number of concurrent reads of large records. It is enough to keep the disk and two cores
 * busy, and limits memory use to 8 x 4 MiB.
 */
const READS_MAX = 8
/**
 * Maximum number of concurrent reads of small records, which are batched into a few LevelDB calls.
 * It limits memory use to 128 x 64 KiB.
 */
const SMALL_READS_MAX = 128
/**
 * Maximum size, in bytes, of a record that may be read synchronously. Larger records always go
 * through the thread pool.
 */
const QUICK_BYTES_MAX = 16 * 1024

export interface CorruptRecord {
  at: Location
  reason: string
}

export type ReadResult = { at: Location; bytes: Uint8Array } | CorruptRecord

/** Reads and verifies chunk records, and follows records that a concurrent reclaim has moved. */
export class RecordReader {
  readonly #databases: Databases
  readonly #locate: (digest: Digest) => Promise<Location | undefined>
  readonly #quick: SyncReadLimiter
  readonly #reads = new Limit(READS_MAX)
  readonly #smallReads = new Limit(SMALL_READS_MAX)

  /**
   * Creates a reader for the log of one disk.
   *
   * @param locate looks up a chunk's current location after a failed read, because a reclaim may
   *   have moved the record
   */
  constructor(
    databases: Databases,
    quick: SyncReadLimiter,
    locate: (digest: Digest) => Promise<Location | undefined>,
  ) {
    this.#databases = databases
    this.#quick = quick
    this.#locate = locate
  }

  /**
   * Tries to read and verify a small record synchronously. Returns undefined on any failure; use
   * {@link read} to find out why.
   */
  readNow(digest: Digest, at: Location): Uint8Array | undefined {
    if (at.sizeBytes > QUICK_BYTES_MAX || !this.#quick.allows(1)) return undefined
    try {
      const { log } = this.#databases
      const bytes = log.canReadSync(at)
        ? this.#quick.run(() => log.readSync(digest, at))
        : undefined
      return bytes?.length === at.sizeBytes && crc32(bytes) === at.dataCrc ? bytes : undefined
    } catch {
      return undefined
    }
  }

  /**
   * Reads and verifies a record. Returns its bytes, or the reason why it is corrupt or missing, or
   * `undefined` if the chunk was deleted in the meantime.
   */
  async read(digest: Digest, at: Location): Promise<ReadResult | undefined> {
    const bytes = this.readNow(digest, at)
    if (bytes !== undefined) return { at, bytes }
    let place = at
    while (true) {
      const limit = place.sizeBytes < PART_BYTES ? this.#smallReads : this.#reads
      const read = await limit.run(() => this.#readAt(digest, place))
      if ('bytes' in read) return read
      const now = await this.#locate(digest)
      if (now === undefined) return undefined
      if (now.sequence === place.sequence) return read
      place = now
    }
  }

  /**
   * Reads and verifies a byte range of a record. Returns `undefined` if that fails. The caller
   * should then {@link read} the whole record, which also determines the cause.
   */
  async readPart(
    digest: Digest,
    at: Location,
    { offset, length }: PartOfChunk,
  ): Promise<Uint8Array | undefined> {
    const { partCrcs, sizeBytes } = at
    // An invalid manifest may request bytes past the end of the chunk.
    if (partCrcs === undefined || offset + length > sizeBytes) return undefined
    const first = Math.floor(offset / PART_BYTES)
    const from = first * PART_BYTES
    const to = Math.min(sizeBytes, Math.ceil((offset + length) / PART_BYTES) * PART_BYTES)
    const range = { offset: from, length: to - from }
    const bytes = await this.#databases.log.readPart(digest, at, range)
    if (bytes?.length !== range.length) return undefined
    if (!arePartsIntact(bytes, first, partCrcs)) return undefined
    return bytes.subarray(offset - from, offset - from + length)
  }

  async #readAt(digest: Digest, at: Location): Promise<ReadResult> {
    try {
      // Read directly from the table, because LevelDB would copy the bytes twice.
      const whole = { offset: 0, length: at.sizeBytes }
      const direct = at.sizeBytes < PART_BYTES ? undefined : await this.readPart(digest, at, whole)
      if (direct !== undefined) return { at, bytes: direct }
      const bytes = await this.#databases.log.read(digest, at)
      if (bytes === undefined) return { at, reason: 'its record is missing' }
      if (bytes.length !== at.sizeBytes) {
        return { at, reason: `its record has ${bytes.length} bytes instead of ${at.sizeBytes}` }
      }
      if (crc32(bytes) !== at.dataCrc) return { at, reason: 'its checksum is wrong' }
      return { at, bytes }
    } catch (error) {
      const code = error instanceof DpsError ? error.code : levelCode(error)
      if (!['DATA_LOSS', 'LEVEL_CORRUPTION', 'LEVEL_IO_ERROR'].includes(code ?? '')) throw error
      const why = error instanceof DpsError ? error.message : levelMessage(error)
      return { at, reason: `its table cannot be read: ${why}` }
    }
  }
}
