/** Hashes a body. Large ones are hashed by a worker, because MD5 alone would keep the main thread busy at 700 MB/s. */
import { createHash } from 'node:crypto'
import { copyBytes } from '../../base/index.js'
import {
  type HashAlgorithm,
  type HashPool,
  SlabPool,
  type StreamHash,
} from '../../content/index.js'

/** Bodies up to this size are hashed in this thread. */
const SLAB_BYTES = 1024 * 1024
/** For all bodies. A slab is taken only when its bytes have arrived, so slow clients keep none. */
const slabs = new SlabPool({ slabBytes: SLAB_BYTES, slabs: 8 })

export type BodyHashes = Pick<HashPool, 'stream'>

/** Computes several hashes of the same bytes. Call `close` at the end. */
export class BodyHash {
  readonly #algorithms: readonly HashAlgorithm[]
  readonly #hashes: BodyHashes
  #streams: StreamHash[] | undefined
  #pieces: Uint8Array[] = []
  #bytes = 0
  /** The last bytes that the workers have got. If earlier ones have failed, these fail too. */
  #sent: Promise<unknown> | undefined

  constructor(algorithms: readonly HashAlgorithm[], hashes: BodyHashes) {
    this.#algorithms = algorithms
    this.#hashes = hashes
  }

  /** Await it before the next call. The bytes must not change any more. */
  async update(piece: Uint8Array): Promise<void> {
    this.#pieces.push(piece)
    this.#bytes += piece.byteLength
    while (this.#bytes > SLAB_BYTES) await this.#send()
  }

  /** Returns the hashes in the order of their algorithms. */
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

  close(): void {
    for (const stream of this.#streams ?? []) stream.close()
  }

  /** Gives the workers as many of the bytes as fit into a slab. */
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
