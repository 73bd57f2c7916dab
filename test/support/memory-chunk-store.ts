/** Stores chunks in memory only, for tests and for nodes that keep nothing. */
import { type AbortOptions, crc32c, DiskFullError, DpsError } from '../../src/base/index.js'
import {
  type ChunkKind,
  compareDigests,
  type Digest,
  digestHex,
  digestKey,
  digestOfKey,
  MAX_CHUNK_BYTES,
} from '../../src/content/index.js'
import type {
  ChunkCollectOptions,
  ChunkInfo,
  ChunkPutOptions,
  ChunkStore,
  CorruptChunk,
  NewChunk,
  PartOfChunk,
  StoredChunk,
  StoreStats,
} from '../../src/store/chunks/chunk-store.js'
import { recordBytes } from '../../src/store/chunks/keys.js'

interface Held {
  kind: ChunkKind
  bytes: Uint8Array
  sequence: number
  crc: number
}

export class MemoryChunkStore implements ChunkStore {
  nextSequence = 1
  readonly #chunks = new Map<string, Held>()
  readonly #damaged = new Map<string, CorruptChunk>()
  readonly #capacityBytes: number
  #bytes = 0
  #freedBytes = 0

  constructor({ capacityBytes = 1024 * 1024 * 1024 }: { capacityBytes?: number } = {}) {
    this.#capacityBytes = capacityBytes
  }

  async put(
    chunks: readonly NewChunk[],
    options: ChunkPutOptions = {},
  ): Promise<{ stored: boolean }[]> {
    const { lease, signal } = options
    signal?.throwIfAborted()
    return chunks.map(({ digest, kind, bytes }) => {
      if (bytes.length > MAX_CHUNK_BYTES) {
        throw new DpsError(
          'INVALID_ARGUMENT',
          `chunk of ${bytes.length} bytes is larger than 4 MiB`,
        )
      }
      const key = digestKey(digest)
      const held = this.#chunks.get(key)
      if (held !== undefined && crc32c(held.bytes) === held.crc) {
        lease?.protect([digest])
        return { stored: false }
      }
      if (this.#bytes + bytes.length > this.#capacityBytes) {
        throw new DiskFullError('the memory store is full')
      }
      if (held !== undefined) this.#drop(key, held)
      const sequence = this.nextSequence
      this.nextSequence += recordBytes(bytes.length)
      const copy = new Uint8Array(bytes)
      this.#chunks.set(key, { kind, bytes: copy, sequence, crc: crc32c(copy) })
      this.#bytes += copy.length
      this.#damaged.delete(key)
      lease?.protect([digest])
      lease?.markNew([digest])
      return { stored: true }
    })
  }

  async barrier({ signal }: AbortOptions = {}): Promise<void> {
    signal?.throwIfAborted()
  }

  async has(
    digests: readonly Digest[],
    { lease, signal }: ChunkPutOptions = {},
  ): Promise<boolean[]> {
    signal?.throwIfAborted()
    const found = digests.map((digest) => this.#chunks.has(digestKey(digest)))
    lease?.protect(digests.filter((_, i) => found[i]))
    return found
  }

  async info(
    digests: readonly Digest[],
    { signal }: AbortOptions = {},
  ): Promise<(ChunkInfo | undefined)[]> {
    signal?.throwIfAborted()
    return digests.map((digest) => this.#info(digest))
  }

  /**
   * The bytes of the chunk with this {@link digestKey}, without a check. Undefined if it isn't
   * here.
   */
  peek(key: string): Uint8Array | undefined {
    return this.#chunks.get(key)?.bytes
  }

  #info(digest: Digest): ChunkInfo | undefined {
    const held = this.#chunks.get(digestKey(digest))
    if (held === undefined) return undefined
    const { kind, bytes, sequence } = held
    return { digest, kind, sizeBytes: bytes.length, sequence }
  }

  async get(digest: Digest, { signal }: AbortOptions = {}): Promise<StoredChunk | undefined> {
    signal?.throwIfAborted()
    const held = this.#chunks.get(digestKey(digest))
    if (held === undefined) return undefined
    if (crc32c(held.bytes) !== held.crc) {
      const reason = 'its checksum is wrong'
      await this.quarantine(digest, reason)
      throw new DpsError('DATA_LOSS', `chunk ${digestHex(digest)} is damaged: ${reason}`)
    }
    return { kind: held.kind, bytes: held.bytes.slice() }
  }

  async getPart(digest: Digest, { offset, length }: PartOfChunk): Promise<Uint8Array | undefined> {
    const held = this.#chunks.get(digestKey(digest))
    if (held === undefined || crc32c(held.bytes) !== held.crc) return undefined
    return held.bytes.slice(offset, offset + length)
  }

  async *list(options: AbortOptions & { after?: Digest } = {}): AsyncGenerator<ChunkInfo> {
    const { after, signal } = options
    const digests = [...this.#chunks.keys()].map(digestOfKey).sort(compareDigests)
    for (const digest of digests) {
      signal?.throwIfAborted()
      const info = this.#info(digest)
      if (info === undefined || (after && compareDigests(digest, after) <= 0)) continue
      yield info
    }
  }

  async *listStored({ from, to }: { from: number; to: number }): AsyncGenerator<ChunkInfo> {
    const keys = [...this.#chunks].filter(([, { sequence }]) => sequence >= from && sequence < to)
    yield* keys.map(([key]) => this.#info(digestOfKey(key))!)
  }

  async *corruptChunks(): AsyncGenerator<CorruptChunk> {
    yield* [...this.#damaged.values()]
  }

  async quarantine(digest: Digest, reason: string): Promise<void> {
    const key = digestKey(digest)
    const held = this.#chunks.get(key)
    if (held === undefined) return
    this.#damaged.set(key, { ...this.#info(digest)!, reason })
    this.#drop(key, held)
  }

  /** Flips a bit of a stored chunk, so that tests can simulate a damaged disk. */
  damage(digest: Digest): void {
    const held = this.#chunks.get(digestKey(digest))
    if (held !== undefined) held.bytes[0] = held.bytes[0]! ^ 1
  }

  async collect(
    candidates: AsyncIterable<Digest>,
    { isGarbage, signal }: ChunkCollectOptions,
  ): Promise<{ chunks: number; bytes: number }> {
    const freed = { chunks: 0, bytes: 0 }
    for await (const digest of candidates) {
      signal?.throwIfAborted()
      const key = digestKey(digest)
      const held = this.#chunks.get(key)
      const damage = this.#damaged.get(key)
      if (damage !== undefined && isGarbage(damage)) this.#damaged.delete(key)
      const info = this.#info(digest)
      if (held === undefined || info === undefined || !isGarbage(info)) continue
      this.#drop(key, held)
      freed.chunks++
      freed.bytes += info.sizeBytes
      this.#freedBytes += info.sizeBytes
    }
    return freed
  }

  async reclaim(): Promise<{ reclaimedBytes: number }> {
    const reclaimedBytes = this.#freedBytes
    this.#freedBytes = 0
    return { reclaimedBytes }
  }

  async recount(): Promise<boolean> {
    return false
  }

  async stats(): Promise<StoreStats> {
    return {
      chunks: this.#chunks.size,
      bytes: this.#bytes,
      usedBytes: this.#bytes,
      freeBytes: this.#capacityBytes - this.#bytes,
      leftBytes: this.#capacityBytes - this.#bytes,
      capacityBytes: this.#capacityBytes,
    }
  }

  #drop(key: string, held: Held): void {
    this.#chunks.delete(key)
    this.#bytes -= held.bytes.length
  }
}
