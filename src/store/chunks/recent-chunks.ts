/**
 * Tracks chunks that have been put but not indexed yet, because the index lists only durable
 * chunks.
 */
import { type Digest, digestKey } from '../../content/index.js'
import type { Location } from './keys.js'

export interface RecentChunk {
  digest: Digest
  at: Location
  /** Promise that settles when the record has been written, or `undefined` once it has been. */
  written: Promise<void> | undefined
  /** True if the chunk was not already stored. */
  isNew: boolean
}

/** In-memory list of the chunks that have been put but not indexed yet, keyed by `digestKey`. */
export class RecentChunks {
  /** The chunks in sequence order, keyed by `digestKey`. */
  readonly #chunks = new Map<string, RecentChunk>()
  /** Chunks that have been written and are waiting for a barrier. */
  #written: RecentChunk[] = []
  #writtenBytes = 0
  /** Number and total size of the recent chunks that were not already stored. */
  readonly totals = { chunks: 0, bytes: 0 }

  /** Number of chunks that are not indexed yet. */
  get size(): number {
    return this.#chunks.size
  }

  /** Total size, in bytes, of the chunks that have been written and are waiting for a barrier. */
  get writtenBytes(): number {
    return this.#writtenBytes
  }

  /** Number of chunks that have been written and are waiting for a barrier. */
  get writtenChunks(): number {
    return this.#written.length
  }

  /** Returns the recent chunk with this `digestKey`, if there is one. */
  get(key: string): RecentChunk | undefined {
    return this.#chunks.get(key)
  }

  /** Checks whether the chunk with this `digestKey` has been put but not indexed yet. */
  has(key: string): boolean {
    return this.#chunks.has(key)
  }

  /**
   * Adds a chunk that is about to be written. Chunks must be added in sequence order, and each key
   * only once.
   */
  add(key: string, chunk: RecentChunk): void {
    this.#chunks.set(key, chunk)
    if (chunk.isNew) this.#count(1, chunk.at.sizeBytes)
  }

  /** Marks chunks as written, so that the next barrier covers them. */
  markWritten(chunks: readonly RecentChunk[]): void {
    for (const chunk of chunks) {
      chunk.written = undefined
      this.#written.push(chunk)
      this.#writtenBytes += chunk.at.sizeBytes
    }
  }

  /**
   * Returns the chunks that a barrier starting now will make durable, and clears the list of chunks
   * waiting for one.
   */
  takeWritten(): RecentChunk[] {
    const chunks = this.#written
    this.#written = []
    this.#writtenBytes = 0
    return chunks
  }

  /** Removes chunks that have been indexed or whose write failed. */
  remove(chunks: readonly RecentChunk[]): void {
    for (const chunk of chunks) {
      const key = digestKey(chunk.digest)
      if (this.#chunks.get(key) !== chunk) continue
      this.#chunks.delete(key)
      if (chunk.isNew) this.#count(-1, -chunk.at.sizeBytes)
    }
  }

  /**
   * Removes all chunks.
   *
   * @returns the chunks that had been written, and whose put was therefore acknowledged
   */
  clear(): RecentChunk[] {
    this.takeWritten()
    const chunks = [...this.#chunks.values()]
    this.remove(chunks)
    return chunks.filter(({ written }) => written === undefined)
  }

  /** Returns the lowest sequence number of any recent chunk, or `undefined` if there are none. */
  firstSequence(): number | undefined {
    for (const { at } of this.#chunks.values()) return at.sequence
    return undefined
  }

  #count(chunks: number, bytes: number): void {
    this.totals.chunks += chunks
    this.totals.bytes += bytes
  }
}
