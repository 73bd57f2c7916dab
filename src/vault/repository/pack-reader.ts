/**
 * Reads pack tables and blobs from a store that is not trusted.
 *
 * Data is authenticated as it is decrypted, and each blob is also checked against its digest. The
 * exceptions are `frame`, which doesn't check digests, and `sealedRun`, which returns raw
 * ciphertext. Requests always cover whole 64 KiB parts, so the store doesn't learn where a blob
 * starts or ends. If an object has several versions, they are tried from oldest to newest, because
 * objects are written only once and a later version probably comes from an attacker. Only missing
 * or corrupt data is reported as DATA_LOSS, so an outage is never mistaken for corruption.
 *
 * Most of the code reduces the number of requests, which are slow and often billed:
 *
 * - Decrypted parts and decompressed frames are cached briefly, and concurrent readers share one
 *   download. For that reason, a caller's abort signal stops its own wait, but not the shared
 *   request.
 * - For small blobs, the reader detects sequential access and reads ahead.
 * - Large blobs are the chunks of large files, whose readers do their own read-ahead. Requests for
 *   adjacent ranges are merged instead.
 *
 * Small and large reads have separate concurrency limits, so that a manifest doesn't queue behind a
 * bulk download.
 */

import { hash } from 'node:crypto'
import { LRUCache } from 'lru-cache'
import {
  type AbortOptions,
  DpsError,
  delay,
  freeMemory,
  Limit,
  raceSignal,
  toDpsError,
} from '../../base/index.js'
import { type Digest, sha256 } from '../../content/index.js'
import type { HistoryKey } from '../../signed-history/index.js'
import {
  corruptObject,
  envelopeOf,
  hashInName,
  type ObjectEnvelope,
  openParts,
  PART_BYTES,
  partsIn,
  SEALED_PART_BYTES,
  sealedBytesFor,
  TRAILER_BYTES,
} from '../format/envelope.js'
import {
  type BlobPosition,
  type BlobTable,
  DECODED_BYTES_MAX,
  decodeTable,
  decompressFrame,
  positionsIn,
  TABLE_LENGTH_BYTES,
} from '../format/pack.js'
import type { SealedRun } from '../format/run.js'
import { isRefusal, type ObjectStore, type StoredVersion } from '../stores/store.js'
import { CorruptPack } from './corrupt-pack.js'

export interface PackReaderComponents {
  store: Pick<ObjectStore, 'read'>
  /**
   * Returns the versions of an object, oldest first. Objects are written only once, so later
   * versions usually come from an attacker.
   */
  versionsOf(name: string): readonly StoredVersion[]
  /** Returns the key with this id, or undefined if the vault doesn't have it. */
  keyOf(id: string): Promise<HistoryKey | undefined>
}

/**
 * Minimum size, in bytes, of a blob that is treated as a chunk of a large file. Readers of large
 * files do their own read-ahead and know where they will stop, so their requests are merged instead
 * of being extended.
 */
const LARGE_BLOB_BYTES = 256 * 1024
/**
 * Number of parts (1 MiB) at which a request stops merging with others, so that a single reader can
 * keep several connections busy.
 */
const JOINED_PARTS = 16
/**
 * How long a request waits for adjacent ones to merge with. The chunks that a reader requests
 * together arrive within this time.
 */
const JOIN_MS = 2
/**
 * Maximum read-ahead for small blobs, in parts (4 MiB). Up to this limit, the read-ahead equals the
 * number of parts that were already read sequentially from the pack.
 */
const AHEAD_PARTS_MAX = 64
const CACHED_PARTS = 512
const STREAKS_MAX = 64
const FRAMES_BYTES_MAX = 8 * 2 ** 20
const CACHED_MS = 30_000
const READS_AT_ONCE = 6

/** The plaintext of one part of a pack, or undefined if the part is corrupt or missing. */
type Part = Buffer | undefined
type Parts = readonly Part[]

/** A range of consecutive part indexes. `to` is exclusive. */
interface PartRange {
  from: number
  to: number
}

interface ReadParts {
  /** The index of the first part in `parts`. */
  from: number
  parts: Parts
}

/**
 * Downloads, decrypts and verifies data from packs. Its methods throw DATA_LOSS if an object is
 * missing or corrupt, and otherwise rethrow the store's errors.
 */
export class PackReader {
  readonly #components: PackReaderComponents
  readonly #closing = new AbortController()
  /**
   * Concurrency limit for small reads. Large reads have a separate limit, so that a manifest or a
   * small file doesn't queue behind another reader's read-ahead.
   */
  readonly #small = new Limit(READS_AT_ONCE)
  readonly #large = new Limit(READS_AT_ONCE)
  /**
   * The requests for large blobs that have not been sent yet. `key` identifies the pack version.
   */
  readonly #waiting = new Map<PartRange & { key: string }, Promise<ReadParts>>()
  /** The number of requests for large blobs that are waiting or in flight. */
  #largeRequests = 0
  readonly #cached = new SharedLoads<Part>(CACHED_PARTS)
  /** The most recent range of sequentially read parts in each pack. */
  readonly #streaks = new LRUCache<string, PartRange>({ max: STREAKS_MAX })
  readonly #frames = new SharedLoads<Buffer>(FRAMES_BYTES_MAX)

  constructor(components: PackReaderComponents) {
    this.#components = components
  }

  /**
   * Reads the table of a pack, usually with a single request. If the end of the pack is corrupt or
   * missing, it salvages the table and sets `isSalvaged`. Such a pack may be missing some of the
   * blobs that its table lists.
   */
  async table(
    name: string,
    options: AbortOptions,
  ): Promise<{ envelope: ObjectEnvelope; table: BlobTable; isSalvaged: boolean }> {
    try {
      return { ...(await this.#table(name, options, { keepsEnd: false })), isSalvaged: false }
    } catch (error) {
      unlessCorrupt(error)
      const salvage = (version: StoredVersion) => this.#corrupt(version, options).table()
      const salvaged = await this.#fromAnyVersion(name, salvage).catch(unlessCorrupt)
      if (salvaged === undefined) throw error
      return { ...salvaged, isSalvaged: true }
    }
  }

  #table(name: string, options: AbortOptions, { keepsEnd }: { keepsEnd: boolean }) {
    const { store } = this.#components
    return this.#fromAnyVersion(name, async (version) => {
      const parts = partsIn(version)
      const tail = await store.read(
        version,
        (parts - 1) * SEALED_PART_BYTES,
        version.sizeBytes,
        options,
      )
      const envelope = envelopeOf(name, parts, tail.subarray(-TRAILER_BYTES))
      const last = joined(name, openParts(envelope, await this.#keyOf(envelope), parts - 1, tail))
      if (keepsEnd) void this.#cached.get(partKey(version, parts - 1), 1, async () => last)
      const tableBytes = last.readUInt32BE(PART_BYTES - TABLE_LENGTH_BYTES)
      const start = parts * PART_BYTES - TABLE_LENGTH_BYTES - tableBytes
      if (start < 0 || tableBytes > DECODED_BYTES_MAX) throw corruptObject(name)
      const before = await this.#parts(
        envelope,
        version,
        Math.floor(start / PART_BYTES),
        parts - 1,
        options,
      )
      const table = joined(name, [...before, last]).subarray(
        start % PART_BYTES,
        -TABLE_LENGTH_BYTES,
      )
      return { envelope, table: decodeTable(name, table, start) }
    })
  }

  /**
   * Reads a blob and verifies its digest. The caller must not modify the bytes, because other reads
   * may share them.
   */
  async blob(
    pack: ObjectEnvelope,
    position: BlobPosition,
    digest: Digest,
    { signal }: AbortOptions,
  ): Promise<Buffer> {
    const { frameOffset, framePlainBytes, offset, sizeBytes } = position
    const bytes =
      framePlainBytes === 0
        ? await raceSignal(this.#range(pack, frameOffset + offset, sizeBytes, sizeBytes), signal)
        : (await this.frame(pack, position, { signal })).subarray(offset, offset + sizeBytes)
    return verified(pack, bytes, digest)
  }

  /**
   * Tries to recover a blob after {@link blob} has failed. It succeeds if the blob's own bytes, or
   * those of its compressed frame, are intact, even if the surrounding part is corrupt or
   * truncated.
   */
  salvageBlob(
    pack: ObjectEnvelope,
    position: BlobPosition,
    digest: Digest,
    { signal }: AbortOptions,
  ): Promise<Buffer> {
    const { framePlainBytes, offset, sizeBytes } = position
    const { start, length } = storedRangeOf(position)
    const { from, to } = partsAround(start, length)
    const salvage = async (version: StoredVersion) => {
      if (isCutOff(position, version)) throw corruptObject(pack.name)
      // Small blobs in the same part share one request.
      const read = () => this.#corrupt(version, this.#closing).parts(pack, from, to)
      const key = `${partKey(version, from)} ${to} unverified`
      const cachedBytes = Math.max(1, to - from) * PART_BYTES
      const parts = await this.#frames.get(key, cachedBytes, () => this.#small.run(read))
      const stored = parts.subarray(start % PART_BYTES).subarray(0, length)
      const bytes =
        framePlainBytes === 0
          ? stored
          : decompressFrame(stored, framePlainBytes)?.subarray(offset, offset + sizeBytes)
      if (bytes === undefined) throw corruptObject(pack.name)
      return verified(pack, bytes, digest)
    }
    return raceSignal(this.#fromAnyVersion(pack.name, salvage), signal)
  }

  #corrupt(version: StoredVersion, { signal }: AbortOptions): CorruptPack {
    const keyOf = (envelope: ObjectEnvelope) => this.#keyOf(envelope)
    return new CorruptPack({ store: this.#components.store, keyOf }, version, { signal })
  }

  /** Returns the decrypted and decompressed frame that contains a blob. */
  frame(pack: ObjectEnvelope, position: BlobPosition, { signal }: AbortOptions): Promise<Buffer> {
    const { frameOffset, frameStoredBytes, framePlainBytes, sizeBytes } = position
    const stored = () => this.#range(pack, frameOffset, frameStoredBytes, sizeBytes)
    const decompress = async () => {
      const plain = decompressFrame(await stored(), framePlainBytes)
      if (plain === undefined) throw corruptObject(pack.name)
      return plain
    }
    return raceSignal(
      framePlainBytes === 0
        ? stored()
        : this.#frames.get(`${pack.name} ${frameOffset}`, framePlainBytes, decompress),
      signal,
    )
  }

  /**
   * Downloads a range of parts with a single request, bypassing the cache. The parts are neither
   * decrypted nor verified, and a truncated pack yields fewer of them.
   */
  async sealedRun(
    pack: ObjectEnvelope,
    { from, to }: PartRange,
    options: AbortOptions,
  ): Promise<Omit<SealedRun, 'blobs'>> {
    const { secret } = await this.#keyOf(pack)
    const sealed = await this.#fromAnyVersion(pack.name, (version) =>
      this.#sealedParts(version, { from, to }, options),
    )
    return { pack, secret, from, sealed }
  }

  /** Reads the single blob that a snapshot or catalog object contains. */
  async onlyBlob(name: string, options: AbortOptions): Promise<Buffer> {
    const { envelope, table } = await this.#table(name, options, { keepsEnd: true })
    const [[digest, position] = []] = positionsIn(table)
    if (!digest || !position) throw corruptObject(name)
    return this.blob(envelope, position, digest, options)
  }

  /** Downloads a whole object, and verifies it against the hash in its name. */
  whole(name: string, bytesMax: number, options: AbortOptions): Promise<Buffer> {
    return this.#fromAnyVersion(name, async (version) => {
      if (version.sizeBytes === 0 || version.sizeBytes > bytesMax) throw corruptObject(name)
      const bytes = await this.#components.store.read(version, 0, version.sizeBytes, options)
      if (hash('sha256', bytes, 'hex') !== hashInName(name)) throw corruptObject(name)
      return bytes
    })
  }

  /** Clears all caches, so that later reads fetch their blobs from the store again. */
  clearCache(): void {
    this.#cached.clear()
    this.#streaks.clear()
    this.#frames.clear()
  }

  /** Aborts the shared downloads that are in flight, and clears the caches. */
  close(): void {
    this.#closing.abort(new DpsError('UNAVAILABLE', 'the vault was closed', { hint: 'try again' }))
    this.clearCache()
  }

  /**
   * Reads a range of a pack's plaintext through the cache.
   *
   * @param blobBytes the size of the blob that the range is read for, which selects between
   *   read-ahead and request merging
   */
  #range(pack: ObjectEnvelope, start: number, length: number, blobBytes: number): Promise<Buffer> {
    const { from, to } = partsAround(start, length)
    const isLarge = blobBytes >= LARGE_BLOB_BYTES
    return this.#fromAnyVersion(pack.name, async (version) => {
      const end = isLarge ? to : this.#aheadTo(pack, version, { from, to })
      const parts = this.#load(version, { from, to: end }, (gap) =>
        isLarge
          ? this.#joined(pack, version, gap)
          : this.#small.run(() => this.#read(pack, version, gap)),
      )
      return cut(pack.name, await Promise.all(parts.slice(0, to - from)), start, length)
    })
  }

  /**
   * Returns the part index at which a read should end, including any read-ahead. It reads further
   * ahead only once half of the previous read-ahead has been consumed.
   */
  #aheadTo(pack: ObjectEnvelope, version: StoredVersion, { from, to }: PartRange): number {
    const last = this.#streaks.get(pack.name)
    const goesOn = last !== undefined && from >= last.from && from <= last.to
    const streak = goesOn ? { from: last.from, to: Math.max(to, last.to) } : { from, to }
    this.#streaks.set(pack.name, streak)
    const ahead = Math.min(AHEAD_PARTS_MAX, from - streak.from, pack.parts - to)
    return ahead <= 0 || this.#cached.has(partKey(version, to + (ahead >> 1))) ? to : to + ahead
  }

  /**
   * Returns a promise for each part in a range, and calls `read` for each contiguous range of parts
   * that is not cached.
   */
  #load(
    version: StoredVersion,
    { from, to }: PartRange,
    read: (gap: PartRange) => Promise<ReadParts>,
  ): Promise<Part>[] {
    const parts: Promise<Part>[] = []
    let gap: { to: number; done: Promise<ReadParts> } | undefined
    for (let at = from; at < to; at++) {
      const load = async () => {
        if (gap === undefined || at >= gap.to) {
          let end = at + 1
          while (end < to && !this.#cached.has(partKey(version, end))) end++
          gap = { to: end, done: read({ from: at, to: end }) }
        }
        const done = await gap.done
        return done.parts[at - done.from]
      }
      parts.push(this.#cached.get(partKey(version, at), 1, load))
    }
    return parts
  }

  /**
   * Merges a range into an adjacent request that has not been sent yet, or starts a new request if
   * there is none.
   */
  #joined(pack: ObjectEnvelope, version: StoredVersion, range: PartRange): Promise<ReadParts> {
    const key = partKey(version, 0)
    for (const [waiting, done] of this.#waiting) {
      const touches =
        waiting.key === key && (waiting.to === range.from || waiting.from === range.to)
      if (!touches || waiting.to - waiting.from >= JOINED_PARTS) continue
      waiting.from = Math.min(waiting.from, range.from)
      waiting.to = Math.max(waiting.to, range.to)
      return done
    }
    const request = { key, ...range }
    const send = async () => {
      // The first chunk of a read is sent immediately, because a reader is waiting for it.
      await (this.#largeRequests++ > 0 ? delay(JOIN_MS) : undefined)
      return this.#large.run(() => {
        this.#waiting.delete(request)
        return this.#read(pack, version, request)
      })
    }
    const done = send().finally(() => this.#largeRequests--)
    this.#waiting.set(request, done)
    return done
  }

  /**
   * Downloads and decrypts a range of parts. Several callers share the download, so only closing
   * the reader aborts it.
   */
  async #read(
    pack: ObjectEnvelope,
    version: StoredVersion,
    { from, to }: PartRange,
  ): Promise<ReadParts> {
    const { signal } = this.#closing
    return { from, parts: await this.#parts(pack, version, from, to, { signal }) }
  }

  async #parts(
    pack: ObjectEnvelope,
    version: StoredVersion,
    from: number,
    to: number,
    options: AbortOptions,
  ): Promise<Parts> {
    if (from === to) return []
    const key = await this.#keyOf(pack)
    const sealed = await this.#sealedParts(version, { from, to }, options)
    const parts = openParts(pack, key, from, sealed)
    freeMemory(sealed)
    return Array.from({ length: to - from }, (_, at) => parts[at])
  }

  /**
   * Downloads a range of encrypted parts. The range is clamped to the size of a truncated object,
   * because the store would otherwise reject the whole request.
   */
  async #sealedParts(
    version: StoredVersion,
    { from, to }: PartRange,
    options: AbortOptions,
  ): Promise<Buffer> {
    const end = Math.min(to, Math.floor(version.sizeBytes / SEALED_PART_BYTES))
    if (from >= end) return Buffer.alloc(0)
    const { store } = this.#components
    return store.read(version, from * SEALED_PART_BYTES, end * SEALED_PART_BYTES, options)
  }

  async #keyOf({ name, keyId }: ObjectEnvelope): Promise<HistoryKey> {
    const key = await this.#components.keyOf(keyId)
    if (key === undefined)
      throw new DpsError('DATA_LOSS', `the encryption key for ${name} is missing`)
    return key
  }

  async #fromAnyVersion<T>(name: string, read: (version: StoredVersion) => Promise<T>): Promise<T> {
    let corruption: unknown
    for (const version of this.#components.versionsOf(name)) {
      try {
        return await read(version)
      } catch (error) {
        unlessCorrupt(error)
        corruption ??= error
      }
    }
    throw corruption ?? new DpsError('DATA_LOSS', `${name} is missing`)
  }
}

/**
 * Ignores DATA_LOSS and rethrows any other error, so that an unreachable vault is never mistaken
 * for a corrupt one.
 */
export function unlessCorrupt(error: unknown): undefined {
  if (toDpsError(error).code !== 'DATA_LOSS') throw error
}

/**
 * Ignores the errors that concern a single object (DATA_LOSS and refused reads), and rethrows all
 * others. It is meant for callers that have a fallback.
 */
export function unlessUnreadable(error: unknown): undefined {
  if (!isRefusal(error)) unlessCorrupt(error)
}

/** Returns the range of encrypted parts that must be downloaded to read a blob. */
export function partsOf(position: BlobPosition): PartRange {
  const { start, length } = storedRangeOf(position)
  return partsAround(start, length)
}

/** Checks whether this version of a pack is too short to contain the blob. */
function isCutOff(position: BlobPosition, { sizeBytes }: StoredVersion): boolean {
  const { start, length } = storedRangeOf(position)
  return sizeBytes < sealedBytesFor(start + length)
}

/**
 * Returns the range of a pack's plaintext that is needed to read a blob: the blob's own bytes, or
 * its whole frame if that is compressed.
 */
function storedRangeOf(position: BlobPosition): { start: number; length: number } {
  const { frameOffset, frameStoredBytes, framePlainBytes, offset, sizeBytes } = position
  return framePlainBytes === 0
    ? { start: frameOffset + offset, length: sizeBytes }
    : { start: frameOffset, length: frameStoredBytes }
}

function partsAround(start: number, length: number): PartRange {
  return { from: Math.floor(start / PART_BYTES), to: Math.ceil((start + length) / PART_BYTES) }
}

function partKey({ name, versionId }: StoredVersion, number: number): string {
  return `${name} ${versionId} ${number}`
}

function verified({ name }: ObjectEnvelope, bytes: Buffer, digest: Digest): Buffer {
  if (Buffer.compare(sha256(bytes), digest) !== 0) throw corruptObject(name)
  return bytes
}

/** Extracts a byte range of a pack from the parts that cover it. */
function cut(name: string, parts: Parts, start: number, length: number): Buffer {
  if (parts.includes(undefined)) throw corruptObject(name)
  const [first = Buffer.alloc(0), ...others] = parts as Buffer[]
  const head = first.subarray(start % PART_BYTES)
  return others.length === 0 ? head.subarray(0, length) : Buffer.concat([head, ...others], length)
}

function joined(name: string, parts: Parts): Buffer {
  if (parts.includes(undefined)) throw corruptObject(name)
  return parts.length === 1 ? parts[0]! : Buffer.concat(parts as Buffer[])
}

/**
 * An LRU cache in which concurrent callers share one load. Failed loads are not cached, and entries
 * expire so that an idle cache uses no memory.
 */
class SharedLoads<T> {
  readonly #cache: LRUCache<string, Promise<T>>

  constructor(maxSize: number) {
    this.#cache = new LRUCache({ maxSize, ttl: CACHED_MS, ttlAutopurge: true })
  }

  get(key: string, size: number, load: () => Promise<T>): Promise<T> {
    const cached = this.#cache.get(key)
    if (cached !== undefined) return cached
    const loading = load()
    this.#cache.set(key, loading, { size })
    loading.catch(() => this.#cache.delete(key))
    return loading
  }

  has(key: string): boolean {
    return this.#cache.has(key)
  }

  clear(): void {
    this.#cache.clear()
  }
}
