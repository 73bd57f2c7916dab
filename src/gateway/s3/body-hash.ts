/**
 * Hashes request bodies. Large bodies are hashed in a worker thread, because MD5 alone would
 * saturate the main thread at 700 MB/s.
 */
import { createHash } from 'node:crypto'
import { copyBytes } from '../../base/index.js'
import {
  type HashAlgorithm,
  type HashPool,
  SlabPool,
  type StreamHash,
} from '../../content/index.js'

/**
 * Size of the buffers passed to the workers. Bodies up to this size are hashed on the current
 * thread.
 */
const SLAB_BYTES = 1024 * 1024
/**
 * Buffer pool shared by all bodies. A slab is acquired only once its data has arrived, so slow
 * clients don't hold any.
 */
const slabs = new SlabPool({ slabBytes: SLAB_BYTES, slabs: 8 })

export type BodyHashes = Pick<HashPool, 'stream'>

/** Computes several hashes of the same data. The caller must call `close` when done. */
export class BodyHash {
  readonly #algorithms: readonly HashAlgorithm[]
  readonly #hashes: BodyHashes
  #streams: StreamHash[] | undefined
  #pieces: Uint8Array[] = []
  #bytes = 0
  /**
   * The most recent update sent to the workers. It also rejects if an earlier update has failed.
   */
  #sent: Promise<unknown> | undefined

  constructor(algorithms: readonly HashAlgorithm[], hashes: BodyHashes) {
    this.#algorithms = algorithms
    this.#hashes = hashes
  }

  /**
   * Adds data to the hashes. The caller must await each call before the next, and must not modify
   * the data afterwards.
   */
  async update(piece: Uint8Array): Promise<void> {
    this.#pieces.push(piece)
    this.#bytes += piece.byteLength
    while (this.#bytes > SLAB_BYTES) await this.#send()
  }

  /** Returns the digests, in the same order as the algorithms. */
  async digests(): Promise<Buffer[]> {
    if (this.#streams === undefined) {
      return this.#algorithms.map((algorithm) => {
        const hash = createHash(algorithm)
        for (const piece of this.#pieces) hash.update(piece)
        return hash.digest()
      })
    }
    await this.#send()
    const [, ...digests] = await Promise.all([
      this.#sent,
      ...this.#streams.map((each) => each.digest()),
    ])
    return digests.map((digest) => Buffer.from(digest))
  }

  /** Releases the hash streams in the workers, if any were opened. */
  close(): void {
    for (const stream of this.#streams ?? []) stream.close()
  }

  /** Sends up to one slab of the buffered data to the workers. */
  async #send(): Promise<void> {
    const { buffer, release } = await slabs.acquire()
    const length = Math.min(this.#bytes, SLAB_BYTES)
    const rest: Uint8Array[] = []
    let at = 0
    for (const piece of this.#pieces) {
      const taken = piece.subarray(0, length - at)
      copyBytes(buffer, taken, at)
      at += taken.length
      if (taken.length < piece.length) rest.push(piece.subarray(taken.length))
    }
    this.#pieces = rest
    this.#bytes -= length
    this.#streams ??= this.#algorithms.map((algorithm) => this.#hashes.stream(algorithm))
    const updates = this.#streams.map((stream) => stream.update(buffer.subarray(0, length)))
    this.#sent = Promise.allSettled(updates).then(() => {
      release()
      return Promise.all(updates)
    })
    this.#sent.catch(() => {})
  }
}
