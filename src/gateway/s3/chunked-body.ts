/**
 * Decodes the `aws-chunked` encoding. Each chunk is preceded by its size and an optional signature,
 * and the last chunk may be followed by a trailing header.
 */
import { createHash, type Hash } from 'node:crypto'
import { errorWith, S3Error } from './errors.js'
import { type Claim, constantTimeEqual, hmac } from './signature.js'

/** The information needed to verify chunk signatures. */
export interface ChunkSigning {
  claim: Pick<Claim, 'time' | 'scope' | 'signature'>
  signingKey: Uint8Array
}

const EMPTY_SHA256 = createHash('sha256').digest('hex')
/**
 * Maximum length, in bytes, of a line between chunks. These lines hold a size, a signature or a
 * trailing header.
 */
const LINE_BYTES_MAX = 4096
/**
 * Minimum size, in bytes, of every signed chunk except the last, because each chunk costs two
 * hashes and a signature. Unlike on AWS, unsigned chunks may be smaller, since the SDK for
 * JavaScript sends each piece of a stream as it arrives.
 */
const CHUNK_BYTES_MIN = 8192

/**
 * Iterates over the decoded data of an `aws-chunked` body, and verifies the chunk signatures if the
 * body is signed.
 */
export class ChunkedBody implements AsyncIterable<Uint8Array> {
  /** The trailing header, if there is one. It is set once the body has been read completely. */
  trailer: { name: string; value: string } | undefined
  readonly #pieces: AsyncIterator<Uint8Array>
  readonly #signing: ChunkSigning | undefined
  #rest: Uint8Array = new Uint8Array(0)
  #previous: string

  constructor(source: AsyncIterable<Uint8Array>, signing: ChunkSigning | undefined) {
    this.#pieces = source[Symbol.asyncIterator]()
    this.#signing = signing
    this.#previous = signing?.claim.signature ?? ''
  }

  /**
   * Yields the decoded data. Small chunks are coalesced, because consumers keep an object for each
   * piece.
   * @throws S3Error if a chunk has an invalid signature. That chunk's data may already have been
   *   yielded
   */
  async *[Symbol.asyncIterator](): AsyncGenerator<Uint8Array> {
    let held: Uint8Array[] = []
    let heldBytes = 0
    for (let [chunk, before] = [1, CHUNK_BYTES_MIN]; ; chunk++) {
      const { size, signature } = this.#parseHead(await this.#line())
      if (this.#signing !== undefined && size > 0 && before < CHUNK_BYTES_MIN) {
        throw errorWith('InvalidChunkSizeError', { Chunk: chunk, BadChunkSize: before })
      }
      before = size
      const hash = this.#signing && createHash('sha256')
      for (let left = size; left > 0; ) {
        const piece = await this.#take(left)
        left -= piece.byteLength
        hash?.update(piece)
        held.push(piece)
        heldBytes += piece.byteLength
        if (heldBytes < CHUNK_BYTES_MIN) continue
        yield held.length === 1 ? piece : Buffer.concat(held)
        held = []
        heldBytes = 0
      }
      this.#checkChunk(hash, signature)
      if (size === 0) break
      if ((await this.#line()) !== '\r\n') throw incomplete()
    }
    if (heldBytes > 0) yield Buffer.concat(held)
    await this.#readTrailer()
  }

  #parseHead(line: string): { size: number; signature: string } {
    const [, size, signature = ''] =
      /^([0-9a-f]{1,12})(?:;chunk-signature=([0-9a-f]{64}))?\r\n$/i.exec(line) ?? []
    if (size === undefined || (signature === '') !== (this.#signing === undefined)) {
      throw incomplete()
    }
    return { size: Number.parseInt(size, 16), signature }
  }

  #checkChunk(hash: Hash | undefined, signature: string): void {
    if (hash === undefined) return
    const parts = [EMPTY_SHA256, hash.digest('hex')]
    this.#check('AWS4-HMAC-SHA256-PAYLOAD', parts, signature)
  }

  #check(algorithm: string, parts: readonly string[], signature: string): void {
    const { claim, signingKey } = this.#signing!
    const text = [algorithm, claim.time, claim.scope, this.#previous, ...parts].join('\n')
    const expected = hmac(signingKey, text).toString('hex')
    if (!constantTimeEqual(expected, signature)) throw new S3Error('SignatureDoesNotMatch')
    this.#previous = expected
  }

  async #readTrailer(): Promise<void> {
    const line = await this.#line()
    if (line === '\r\n') return
    const [, name, value] = /^([^:\r]*):([^\r]*)\r?\n$/.exec(line) ?? []
    if (name === undefined || value === undefined) throw incomplete()
    this.trailer = { name: name.trim().toLowerCase(), value: value.trim() }
    // MinIO's SDK terminates the header with `\n` and then sends an additional `\r\n`.
    const hasLineEnd = line.endsWith('\r\n')
    if (this.#signing !== undefined) {
      let next = await this.#line()
      if (!hasLineEnd && next === '\r\n') next = await this.#line()
      const [, signature] = /^x-amz-trailer-signature: ?([0-9a-f]{64})\r?\n$/.exec(next) ?? []
      if (signature === undefined) throw incomplete()
      const signed = `${this.trailer.name}:${this.trailer.value}\n`
      const hash = createHash('sha256').update(signed).digest('hex')
      this.#check('AWS4-HMAC-SHA256-TRAILER', [hash], signature)
    }
    const last = await this.#line()
    if (last !== '\r\n')
      throw last.includes(':') ? new S3Error('MalformedTrailerError') : incomplete()
  }

  /** Consumes and returns up to `bytesMax` bytes of the input. */
  async #take(bytesMax: number): Promise<Uint8Array> {
    if (this.#rest.byteLength === 0 && !(await this.#more())) throw incomplete()
    const piece = this.#rest.subarray(0, bytesMax)
    this.#rest = this.#rest.subarray(piece.byteLength)
    return piece
  }

  async #more(): Promise<boolean> {
    for (;;) {
      const { value, done } = await this.#pieces.next()
      if (done) return false
      if (value.byteLength === 0) continue
      this.#rest = this.#rest.byteLength === 0 ? value : Buffer.concat([this.#rest, value])
      return true
    }
  }

  /** Consumes and returns the next line, including its line ending. */
  async #line(): Promise<string> {
    for (;;) {
      const end = this.#rest.indexOf(10)
      if (end !== -1 && end <= LINE_BYTES_MAX) {
        const line = Buffer.from(this.#rest.subarray(0, end + 1)).toString('latin1')
        this.#rest = this.#rest.subarray(end + 1)
        return line
      }
      if (end !== -1 || this.#rest.byteLength > LINE_BYTES_MAX) throw incomplete()
      if (!(await this.#more())) throw incomplete()
    }
  }
}

function incomplete(): S3Error {
  return new S3Error('IncompleteBody', 'The request body terminated unexpectedly')
}
