/** Reads tables and blobs from the objects of a store, and trusts none of its bytes. */

import { hash } from 'node:crypto'
import { LRUCache } from 'lru-cache'
import {
  type AbortOptions,
  DpsError,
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
import { isRefusal, type ObjectStore, type StoredVersion } from '../stores/store.js'

export interface PackReaderComponents {
  store: Pick<ObjectStore, 'read'>
  /** The oldest first. Objects are written once, so later versions are usually those of an attacker. */
  versionsOf(name: string): readonly StoredVersion[]
  /** Undefined if the vault has no such key. */
  keyOf(id: string): Promise<HistoryKey | undefined>
}

/** Blobs are fetched in aligned windows of 2 MiB. That saves requests, and hides their lengths from the store. */
const WINDOW_PARTS = 32
const WINDOWS_MAX = 16
const FRAMES_BYTES_MAX = 8 * 2 ** 20
const CACHED_MS = 30_000
const READS_AT_ONCE = 6

type Parts = readonly (Buffer | undefined)[]

/** Methods throw DATA_LOSS if an object is missing or was changed, and otherwise the errors of the store. */
export class PackReader {
  readonly #components: PackReaderComponents
  readonly #closing = new AbortController()
  readonly #reads = new Limit(READS_AT_ONCE)
  readonly #windows = new SharedLoads<Parts>(WINDOWS_MAX)
  readonly #frames = new SharedLoads<Buffer>(FRAMES_BYTES_MAX)

  constructor(components: PackReaderComponents) {
    this.#components = components
  }

  table(
    name: string,
    options: AbortOptions,
  ): Promise<{ envelope: ObjectEnvelope; table: BlobTable }> {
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
    const { frameOffset, frameStoredBytes, framePlainBytes, offset, sizeBytes } = position
    const decompress = async () =>
      decompressFrame(
        pack.name,
        await this.#range(pack, frameOffset, frameStoredBytes),
        framePlainBytes,
      )
    const reading =
      framePlainBytes === 0
        ? this.#range(pack, frameOffset + offset, sizeBytes)
        : this.#frames
            .get(`${pack.name} ${frameOffset}`, framePlainBytes, decompress)
            .then((frame) => frame.subarray(offset, offset + sizeBytes))
    const bytes = await raceSignal(reading, signal)
    if (Buffer.compare(sha256(bytes), digest) !== 0) throw damagedObject(pack.name)
    return bytes
  }

  /** The one blob of a snapshot or a catalog. */
  async onlyBlob(name: string, options: AbortOptions): Promise<Buffer> {
    const { envelope, table } = await this.table(name, options)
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
    this.#windows.clear()
    this.#frames.clear()
  }

  close(): void {
    this.#closing.abort(new DpsError('UNAVAILABLE', 'the vault was closed', { hint: 'try again' }))
    this.forget()
  }

  #range(pack: ObjectEnvelope, start: number, length: number): Promise<Buffer> {
    const first = Math.floor(start / PART_BYTES)
    const end = Math.ceil((start + length) / PART_BYTES)
    return this.#fromAnyVersion(pack.name, async (version) => {
      const windows: Promise<Parts>[] = []
      const skipped = first % WINDOW_PARTS
      for (let from = first - skipped; from < Math.min(end, pack.parts); from += WINDOW_PARTS)
        windows.push(this.#window(pack, version, from))
      this.#readAhead(pack, version, first - skipped)
      const parts = (await Promise.all(windows)).flat().slice(skipped, skipped + end - first)
      return joined(pack.name, parts).subarray(start % PART_BYTES, (start % PART_BYTES) + length)
    })
  }

  /** A caller that has read the previous window too will probably go on, with the next file. */
  #readAhead(pack: ObjectEnvelope, version: StoredVersion, from: number): void {
    const next = from + WINDOW_PARTS
    if (next < pack.parts && this.#windows.has(windowKey(version, from - WINDOW_PARTS)))
      void this.#window(pack, version, next)
  }

  #window(pack: ObjectEnvelope, version: StoredVersion, from: number): Promise<Parts> {
    const to = Math.min(pack.parts, from + WINDOW_PARTS)
    // Several callers share the read, so none of them may abort it.
    const read = () => this.#parts(pack, version, from, to, { signal: this.#closing.signal })
    return this.#windows.get(windowKey(version, from), 1, () => this.#reads.run(read))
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
    const sealed = await this.#components.store.read(
      version,
      from * SEALED_PART_BYTES,
      to * SEALED_PART_BYTES,
      options,
    )
    const parts = openParts(pack, key, from, sealed)
    freeMemory(sealed)
    return parts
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

function windowKey({ name, versionId }: StoredVersion, from: number): string {
  return `${name} ${versionId} ${from}`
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
