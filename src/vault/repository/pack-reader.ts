/** Reads tables and blobs from the objects of a store, and trusts none of its bytes. */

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
import type { HistoryKey } from '../../chain/index.js'
import { type Digest, sha256 } from '../../content/index.js'
import {
  damagedObject,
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
import { DamagedPack } from './damaged-pack.js'

export interface PackReaderComponents {
  store: Pick<ObjectStore, 'read'>
  /** The oldest first. Objects are written once, so later versions are usually those of an attacker. */
  versionsOf(name: string): readonly StoredVersion[]
  /** Undefined if the vault has no such key. */
  keyOf(id: string): Promise<HistoryKey | undefined>
}

/**
 * Blobs from this size on are the chunks of large files. Their readers ask for the next ones themselves, and know where
 * they will stop. So nothing is read ahead for them here, and their requests are joined instead.
 */
const LARGE_BLOB_BYTES = 256 * 1024
/** A request of 1 MiB takes no further chunks, so that one reader keeps several connections busy. */
const JOINED_PARTS = 16
/** The chunks that a reader asks for together arrive within this time. */
const JOIN_MS = 2
/** A reader of small blobs that goes on in a pack gets as many parts ahead as it has read there, up to 4 MiB. */
const AHEAD_PARTS_MAX = 64
const CACHED_PARTS = 512
const STREAKS_MAX = 64
const FRAMES_BYTES_MAX = 8 * 2 ** 20
const CACHED_MS = 30_000
const READS_AT_ONCE = 6

/** Undefined if it was changed. */
type Part = Buffer | undefined
type Parts = readonly Part[]

/** The numbers of consecutive parts. `to` is exclusive. */
interface PartRange {
  from: number
  to: number
}

interface ReadParts {
  /** The number of the first part. */
  from: number
  parts: Parts
}

/** Methods throw DATA_LOSS if an object is missing or was changed, and otherwise the errors of the store. */
export class PackReader {
  readonly #components: PackReaderComponents
  readonly #closing = new AbortController()
  /** Separate, so that a manifest or a small file doesn't wait behind what others read ahead. */
  readonly #small = new Limit(READS_AT_ONCE)
  readonly #large = new Limit(READS_AT_ONCE)
  /** The requests for large blobs that were not sent yet. `key` names the version of the pack. */
  readonly #waiting = new Map<PartRange & { key: string }, Promise<ReadParts>>()
  /** Those that wait or run. */
  #largeRequests = 0
  readonly #cached = new SharedLoads<Part>(CACHED_PARTS)
  /** For each pack, the parts that were last read one after the other. */
  readonly #streaks = new LRUCache<string, PartRange>({ max: STREAKS_MAX })
  readonly #frames = new SharedLoads<Buffer>(FRAMES_BYTES_MAX)

  constructor(components: PackReaderComponents) {
    this.#components = components
  }

  /**
   * Reads the table of a pack, usually with one request. If the end of the pack is corrupt or missing, it salvages the
   * table, and sets `isSalvaged`. The pack is then damaged, and may lack some of the blobs that the table lists.
   */
  async table(
    name: string,
    options: AbortOptions,
  ): Promise<{ envelope: ObjectEnvelope; table: BlobTable; isSalvaged: boolean }> {
    try {
      return { ...(await this.#table(name, options, { keepsEnd: false })), isSalvaged: false }
    } catch (error) {
      unlessDamaged(error)
      const salvage = (version: StoredVersion) => this.#damaged(version, options).table()
      const salvaged = await this.#fromAnyVersion(name, salvage).catch(unlessDamaged)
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
      if (start < 0 || tableBytes > DECODED_BYTES_MAX) throw damagedObject(name)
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

  /** Don't change the bytes: other reads may share them. */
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
   * Reads a blob for which {@link blob} has failed. It succeeds if the blob's own bytes, or those of its compressed
   * frame, are intact, even though a part around them is corrupt or incomplete.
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
      if (isCutOff(position, version)) throw damagedObject(pack.name)
      // Small blobs share their parts, and so the request.
      const read = () => this.#damaged(version, this.#closing).parts(pack, from, to)
      const key = `${partKey(version, from)} ${to} unverified`
      const cachedBytes = Math.max(1, to - from) * PART_BYTES
      const parts = await this.#frames.get(key, cachedBytes, () => this.#small.run(read))
      const stored = parts.subarray(start % PART_BYTES).subarray(0, length)
      const bytes =
        framePlainBytes === 0
          ? stored
          : decompressFrame(stored, framePlainBytes)?.subarray(offset, offset + sizeBytes)
      if (bytes === undefined) throw damagedObject(pack.name)
      return verified(pack, bytes, digest)
    }
    return raceSignal(this.#fromAnyVersion(pack.name, salvage), signal)
  }

  #damaged(version: StoredVersion, { signal }: AbortOptions): DamagedPack {
    const keyOf = (envelope: ObjectEnvelope) => this.#keyOf(envelope)
    return new DamagedPack({ store: this.#components.store, keyOf }, version, { signal })
  }

  /** The plain bytes of the frame that has this blob. */
  frame(pack: ObjectEnvelope, position: BlobPosition, { signal }: AbortOptions): Promise<Buffer> {
    const { frameOffset, frameStoredBytes, framePlainBytes, sizeBytes } = position
    const stored = () => this.#range(pack, frameOffset, frameStoredBytes, sizeBytes)
    const decompress = async () => {
      const plain = decompressFrame(await stored(), framePlainBytes)
      if (plain === undefined) throw damagedObject(pack.name)
      return plain
    }
    return raceSignal(
      framePlainBytes === 0
        ? stored()
        : this.#frames.get(`${pack.name} ${frameOffset}`, framePlainBytes, decompress),
      signal,
    )
  }

  /** Reads parts with one request, past the cache. They are neither decrypted nor verified, and a truncated pack yields fewer. */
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

  /** The one blob of a snapshot or a catalog. */
  async onlyBlob(name: string, options: AbortOptions): Promise<Buffer> {
    const { envelope, table } = await this.#table(name, options, { keepsEnd: true })
    const [[digest, position] = []] = positionsIn(table)
    if (!digest || !position) throw damagedObject(name)
    return this.blob(envelope, position, digest, options)
  }

  /** Reads a whole object, and compares it with its name. */
  whole(name: string, bytesMax: number, options: AbortOptions): Promise<Buffer> {
    return this.#fromAnyVersion(name, async (version) => {
      if (version.sizeBytes === 0 || version.sizeBytes > bytesMax) throw damagedObject(name)
      const bytes = await this.#components.store.read(version, 0, version.sizeBytes, options)
      if (hash('sha256', bytes, 'hex') !== hashInName(name)) throw damagedObject(name)
      return bytes
    })
  }

  /** After this call, each blob comes from the store again. */
  forget(): void {
    this.#cached.clear()
    this.#streaks.clear()
    this.#frames.clear()
  }

  close(): void {
    this.#closing.abort(new DpsError('UNAVAILABLE', 'the vault was closed', { hint: 'try again' }))
    this.forget()
  }

  /** @param blobBytes the plain size of the blob for which the range is read */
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

  /** The part at which a read should end. It goes further only when half of what was read ahead is used up. */
  #aheadTo(pack: ObjectEnvelope, version: StoredVersion, { from, to }: PartRange): number {
    const last = this.#streaks.get(pack.name)
    const goesOn = last !== undefined && from >= last.from && from <= last.to
    const streak = goesOn ? { from: last.from, to: Math.max(to, last.to) } : { from, to }
    this.#streaks.set(pack.name, streak)
    const ahead = Math.min(AHEAD_PARTS_MAX, from - streak.from, pack.parts - to)
    return ahead <= 0 || this.#cached.has(partKey(version, to + (ahead >> 1))) ? to : to + ahead
  }

  /** Calls `read` for each gap in the cache. */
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

  /** Adds the range to a waiting request that it touches, or else makes a new one. */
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
      // The first chunk of a read goes at once, because somebody waits for it.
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

  /** Several callers share the read, so none of them may abort it. */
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

  /** Leaves out the parts that a truncated object lacks, because the store would fail the whole request. */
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
    if (key === undefined) throw new DpsError('DATA_LOSS', `the key of ${name} is missing`)
    return key
  }

  async #fromAnyVersion<T>(name: string, read: (version: StoredVersion) => Promise<T>): Promise<T> {
    let damage: unknown
    for (const version of this.#components.versionsOf(name)) {
      try {
        return await read(version)
      } catch (error) {
        unlessDamaged(error)
        damage ??= error
      }
    }
    throw damage ?? new DpsError('DATA_LOSS', `${name} is missing`)
  }
}

/** Throws every error except DATA_LOSS. A vault that is away must never pass for a damaged one. */
export function unlessDamaged(error: unknown): undefined {
  if (toDpsError(error).code !== 'DATA_LOSS') throw error
}

/** Throws every error except those about single objects. For a caller that tries again in another way. */
export function unlessUnreadable(error: unknown): undefined {
  if (!isRefusal(error)) unlessDamaged(error)
}

/** The parts that must be read for a blob. */
export function partsOf(position: BlobPosition): PartRange {
  const { start, length } = storedRangeOf(position)
  return partsAround(start, length)
}

/** Whether this version of a pack is too short to contain the blob. */
function isCutOff(position: BlobPosition, { sizeBytes }: StoredVersion): boolean {
  const { start, length } = storedRangeOf(position)
  return sizeBytes < sealedBytesFor(start + length)
}

/** Returns the plain bytes of its pack that a blob needs: its own, or all of its frame if that is compressed. */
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
  if (Buffer.compare(sha256(bytes), digest) !== 0) throw damagedObject(name)
  return bytes
}

/** A range of a pack, out of the parts around it. */
function cut(name: string, parts: Parts, start: number, length: number): Buffer {
  if (parts.includes(undefined)) throw damagedObject(name)
  const [first = Buffer.alloc(0), ...others] = parts as Buffer[]
  const head = first.subarray(start % PART_BYTES)
  return others.length === 0 ? head.subarray(0, length) : Buffer.concat([head, ...others], length)
}

function joined(name: string, parts: Parts): Buffer {
  if (parts.includes(undefined)) throw damagedObject(name)
  return parts.length === 1 ? parts[0]! : Buffer.concat(parts as Buffer[])
}

/** A cache whose callers share running loads. It keeps no failures, and nothing while it is idle. */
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
