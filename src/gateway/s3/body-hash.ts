/** Hashes a body. Large ones are hashed by a worker, because MD5 alone would keep the main thread busy at 700 MB/s. */
import { createHash } from 'node:crypto'
import { copyBytes } from '../../base/index.js'
import type { HashAlgorithm, HashPool, StreamHash } from '../../content/index.js'

/** Smaller bodies are hashed in this thread. */
const MESSAGE_BYTES = 1024 * 1024
const MESSAGES_MAX = 4

export type BodyHashes = Pick<HashPool, 'stream'>

/** Call `close` at the end. */
export class BodyHash {
  readonly #algorithm: HashAlgorithm
  readonly #hashes: BodyHashes
  #stream: StreamHash | undefined
  #pieces: Uint8Array[] = []
  #bytes = 0
  /** The messages that the worker has got last, the oldest first. */
  readonly #sent: Promise<void>[] = []

  constructor(algorithm: HashAlgorithm, hashes: BodyHashes) {
    this.#algorithm = algorithm
    this.#hashes = hashes
  }

  /** Returns a promise if the caller must wait for the worker. The bytes must not change any more. */
  update(piece: Uint8Array): Promise<void> | undefined {
    this.#pieces.push(piece)
    this.#bytes += piece.byteLength
    if (this.#bytes < MESSAGE_BYTES) return undefined
    this.#send()
    return this.#sent.length > MESSAGES_MAX ? this.#sent.shift() : undefined
  }

  async digest(): Promise<Buffer> {
    if (this.#stream === undefined) {
      const hash = createHash(this.#algorithm)
      for (const piece of this.#pieces) hash.update(piece)
      return hash.digest()
    }
    this.#send()
    await Promise.all(this.#sent)
    return Buffer.from(await this.#stream.digest())
  }

  close(): void {
    this.#stream?.close()
  }

  #send(): void {
    const message = Buffer.allocUnsafeSlow(this.#bytes)
    let at = 0
    for (const piece of this.#pieces) {
      copyBytes(message, piece, at)
      at += piece.byteLength
    }
    this.#pieces = []
    this.#bytes = 0
    this.#stream ??= this.#hashes.stream(this.#algorithm)
    const sent = this.#stream.update(message, { isMoved: true })
    // The error is thrown when the promise is awaited.
    sent.catch(() => {})
    this.#sent.push(sent)
  }
}
