/** Hashes a body. Large ones are hashed by a worker, because MD5 alone would keep the main thread busy at 700 MB/s. */
import { createHash } from 'node:crypto'
import { copyBytes } from '../../base/index.js'
import {
  type HashAlgorithm,
  type HashPool,
  SlabPool,
  type StreamHash,
} from '../../content/index.js'

/** Smaller bodies are hashed in this thread. */
const SLAB_BYTES = 1024 * 1024
/** For all bodies. A slab is taken only when its bytes have arrived, so slow clients keep none. */
const slabs = new SlabPool({ slabBytes: SLAB_BYTES, slabs: 8 })

export type BodyHashes = Pick<HashPool, 'stream'>

/** Call `close` at the end. */
export class BodyHash {
  readonly #algorithm: HashAlgorithm
  readonly #hashes: BodyHashes
  #stream: StreamHash | undefined
  #pieces: Uint8Array[] = []
  #bytes = 0
  /** The last bytes that the worker has got. If earlier ones have failed, these fail too. */
  #sent: Promise<void> | undefined

  constructor(algorithm: HashAlgorithm, hashes: BodyHashes) {
    this.#algorithm = algorithm
    this.#hashes = hashes
  }

  /** Await it before the next call. The bytes must not change any more. */
  async update(piece: Uint8Array): Promise<void> {
    this.#pieces.push(piece)
    this.#bytes += piece.byteLength
    while (this.#bytes >= SLAB_BYTES) await this.#send()
  }

  async digest(): Promise<Buffer> {
    if (this.#stream === undefined) {
      const hash = createHash(this.#algorithm)
      for (const piece of this.#pieces) hash.update(piece)
      return hash.digest()
    }
    await this.#send()
    await this.#sent
    return Buffer.from(await this.#stream.digest())
  }

  close(): void {
    this.#stream?.close()
  }

  /** Gives the worker as many of the bytes as fit into a slab. */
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
    this.#stream ??= this.#hashes.stream(this.#algorithm)
    this.#sent = this.#stream.update(buffer.subarray(0, length)).finally(release)
    this.#sent.catch(() => {})
  }
}
