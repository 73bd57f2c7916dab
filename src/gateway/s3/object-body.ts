/**
 * Reads the body of an upload and verifies it against every size and checksum that the client has
 * sent.
 */
import { assert } from '../../base/index.js'
import { BodyHash, type BodyHashes } from './body-hash.js'
import {
  algorithmOfHeaders,
  CHECKSUM_HEADER,
  type ChecksumName,
  checksumHeadersIn,
  checksumOf,
  isChecksum,
  isWellFormed,
  wrongChecksum,
} from './checksums.js'
import { ChunkedBody, type ChunkSigning } from './chunked-body.js'
import { errorWith, invalidArgument, invalidHeader, S3Error } from './errors.js'
import { UNSIGNED } from './signature.js'

type Headers = Readonly<Record<string, string | string[] | undefined>>

const SHA256 = /^[0-9a-f]{64}$/
/**
 * Maps the `x-amz-content-sha256` values that indicate a chunked body to whether that body is
 * signed and has a trailer.
 */
const STREAMING = {
  'STREAMING-AWS4-HMAC-SHA256-PAYLOAD': { isSigned: true, hasTrailer: false },
  'STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER': { isSigned: true, hasTrailer: true },
  'STREAMING-UNSIGNED-PAYLOAD-TRAILER': { isSigned: false, hasTrailer: true },
} as const

export interface BodySigning extends ChunkSigning {
  claim: ChunkSigning['claim'] & { accessKeyId: string; payload: string }
}

interface ObjectBodyInit {
  signing: BodySigning
  hashes: BodyHashes
  wanted?: string | undefined
}

interface NamedChecksum {
  algorithm: ChecksumName
  /** The expected checksum in base64, or undefined if it is sent in a trailer after the data. */
  value: string | undefined
}

/**
 * The decoded body of an upload, which is verified as it is read. If a size or checksum doesn't
 * match, iteration throws an `S3Error` instead of finishing.
 */
export class ObjectBody implements AsyncIterable<Uint8Array> {
  /** The MD5 of the body in hexadecimal. It is set once the body has been read completely. */
  md5 = ''
  sizeBytes = 0
  /**
   * The checksum that the client sent, or that was computed on request. It is set once the body has
   * been read completely.
   */
  checksum: { algorithm: string; value: string } | undefined
  /**
   * Returns the SHA-256 of the body once it has been read completely. The property is undefined if
   * no check requires a SHA-256.
   */
  readonly sha256: (() => Uint8Array) | undefined
  #foundSha256: Buffer | undefined
  readonly #source: AsyncIterable<Uint8Array>
  readonly #chunked: ChunkedBody | undefined
  readonly #sha256: string | undefined
  readonly #expectedMd5: string | undefined
  readonly #expectedBytes: number | undefined
  readonly #named: NamedChecksum | undefined
  /** The algorithm of `checksum`. */
  readonly #summed: ChecksumName | undefined
  readonly #hashes: BodyHashes

  /**
   * Determines from the request headers how to decode and verify the body.
   * @param init.wanted the checksum algorithm to compute if the client sends no checksum
   * @throws S3Error if the headers are malformed or contradict each other
   */
  constructor(
    source: AsyncIterable<Uint8Array>,
    headers: Headers,
    { signing, hashes, wanted }: ObjectBodyInit,
  ) {
    this.#hashes = hashes
    const { payload } = signing.claim
    const streaming = Object.hasOwn(STREAMING, payload)
      ? STREAMING[payload as keyof typeof STREAMING]
      : undefined
    if (SHA256.test(payload)) this.#sha256 = payload
    else if (streaming === undefined && payload !== UNSIGNED) {
      throw invalidArgument(
        'x-amz-content-sha256',
        payload,
        `x-amz-content-sha256 must be ${UNSIGNED}, ${Object.keys(STREAMING).join(', ')}, or a valid sha256 value.`,
      )
    }
    if (streaming !== undefined) {
      this.#chunked = new ChunkedBody(source, streaming.isSigned ? signing : undefined)
    }
    this.#source = this.#chunked ?? source
    this.#expectedMd5 = md5Of(headers['content-md5'])
    const length = headers[streaming ? 'x-amz-decoded-content-length' : 'content-length']
    const isNumber = /^\d{1,15}$/.test(`${length}`)
    if (!isNumber && (streaming || length !== undefined)) throw new S3Error('MissingContentLength')
    // A request with neither header has no body.
    if (length === undefined && headers['transfer-encoding'] === undefined) this.#expectedBytes = 0
    if (isNumber) this.#expectedBytes = Number(length)
    this.#named = checksumIn(headers, streaming?.hasTrailer ?? false)
    const summed = this.#named?.algorithm ?? wanted ?? ''
    if (isChecksum(summed)) this.#summed = summed
    if (this.#sha256 !== undefined || summed === 'sha256') {
      this.sha256 = () => {
        assert(this.#foundSha256 !== undefined, 'the body has not ended')
        return new Uint8Array(this.#foundSha256)
      }
    }
  }

  /** The algorithm of the checksum that the client sends. */
  get algorithm(): ChecksumName | undefined {
    return this.#named?.algorithm
  }

  /** Yields the decoded data, and verifies its size and checksums after the last piece. */
  async *[Symbol.asyncIterator](): AsyncGenerator<Uint8Array> {
    const summed = this.#summed
    const hash = new BodyHash(this.sha256 ? ['md5', 'sha256'] : ['md5'], this.#hashes)
    const isOther = summed !== undefined && summed !== 'md5' && summed !== 'sha256'
    const sum = isOther ? await checksumOf(summed) : undefined
    try {
      for await (const piece of this.#source) {
        this.sizeBytes += piece.byteLength
        await hash.update(piece)
        sum?.update(piece)
        yield piece
      }
      const [md5, sha256] = await hash.digests()
      this.#check(md5!, sha256)
      this.#endChecksum(sum?.end() ?? (summed === 'md5' ? md5 : sha256)?.toString('base64'))
      this.md5 = md5!.toString('hex')
      this.#foundSha256 = sha256
    } finally {
      hash.close()
    }
  }

  #check(digest: Buffer, sha256: Buffer | undefined): void {
    if (this.#expectedBytes !== undefined && this.sizeBytes !== this.#expectedBytes) {
      throw new S3Error('IncompleteBody')
    }
    const found = sha256?.toString('hex')
    if (this.#sha256 !== undefined && found !== this.#sha256) {
      throw errorWith('XAmzContentSHA256Mismatch', {
        ClientComputedContentSHA256: this.#sha256,
        S3ComputedContentSHA256: found,
      })
    }
    if (this.#expectedMd5 !== undefined && digest.toString('base64') !== this.#expectedMd5) {
      throw errorWith('BadDigest', {
        CalculatedDigest: digest.toString('base64'),
        ExpectedDigest: Buffer.from(this.#expectedMd5, 'base64').toString('hex'),
      })
    }
  }

  #endChecksum(value = ''): void {
    const expected = this.#expectedChecksum()
    const algorithm = this.#summed
    if (algorithm === undefined) return
    if (expected !== undefined && expected !== value) throw wrongChecksum(algorithm)
    this.checksum = { algorithm, value }
  }

  /**
   * Returns the checksum that the client sent in a header or trailer, if any.
   * @throws S3Error if the trailer is malformed, or is not the one that the client announced
   */
  #expectedChecksum(): string | undefined {
    const trailer = this.#chunked?.trailer
    const named = this.#named
    const announced = named && named.value === undefined ? headerOf(named.algorithm) : undefined
    if (trailer?.name !== announced) throw new S3Error('MalformedTrailerError')
    if (trailer === undefined) return named?.value
    if (isWellFormed(named!.algorithm, trailer.value)) return trailer.value
    throw invalidHeader(`${trailer.name} trailing`)
  }
}

/**
 * Passes a byte stream through while computing its MD5 and an optional checksum. Both are set when
 * the stream ends.
 */
export class HashedBytes implements AsyncIterable<Uint8Array> {
  md5 = ''
  checksum: { algorithm: string; value: string } | undefined
  readonly #source: AsyncIterable<Uint8Array>
  readonly #hashes: BodyHashes
  readonly #algorithm: ChecksumName | undefined

  constructor(source: AsyncIterable<Uint8Array>, hashes: BodyHashes, algorithm?: ChecksumName) {
    this.#source = source
    this.#hashes = hashes
    this.#algorithm = algorithm
  }

  /** Yields the source's data unchanged, and sets `md5` and `checksum` after the last piece. */
  async *[Symbol.asyncIterator](): AsyncGenerator<Uint8Array> {
    const md5 = new BodyHash(['md5'], this.#hashes)
    const sum = this.#algorithm && (await checksumOf(this.#algorithm))
    try {
      for await (const piece of this.#source) {
        await md5.update(piece)
        sum?.update(piece)
        yield piece
      }
      this.md5 = (await md5.digests())[0]!.toString('hex')
    } finally {
      md5.close()
    }
    if (sum !== undefined) this.checksum = { algorithm: this.#algorithm!, value: sum.end() }
  }
}

function md5Of(header: string | string[] | undefined): string | undefined {
  if (header === undefined) return undefined
  if (typeof header === 'string' && Buffer.from(header, 'base64').byteLength === 16) return header
  throw errorWith('InvalidDigest', { 'Content-MD5': `${header}` })
}

function headerOf(algorithm: string): string {
  return `x-amz-checksum-${algorithm}`
}

/**
 * Returns the checksum that the client has sent in a header or announced as a trailer. At most one
 * is allowed.
 */
function checksumIn(headers: Headers, hasTrailer: boolean): NamedChecksum | undefined {
  const given = checksumHeadersIn(headers)
  const trailer = `${headers['x-amz-trailer'] ?? ''}`.toLowerCase().trim()
  if (trailer !== '' && hasTrailer) {
    if (!CHECKSUM_HEADER.test(trailer)) {
      throw new S3Error(
        'InvalidRequest',
        'The value specified in the x-amz-trailer header is not supported',
      )
    }
    given.push(trailer)
  }
  const algorithm = algorithmOfHeaders(given)
  const ofSdk = headers['x-amz-sdk-checksum-algorithm']?.toString().toLowerCase()
  if (algorithm === undefined) {
    if (ofSdk === undefined) return undefined
    throw new S3Error(
      'InvalidRequest',
      'x-amz-sdk-checksum-algorithm specified, but no corresponding x-amz-checksum-* or x-amz-trailer headers were found.',
    )
  }
  if ((ofSdk ?? algorithm) !== algorithm) throw invalidHeader('x-amz-sdk-checksum-algorithm')
  const value = headers[headerOf(algorithm)]?.toString()
  if (value !== undefined && !isWellFormed(algorithm, value))
    throw invalidHeader(headerOf(algorithm))
  return { algorithm, value }
}
