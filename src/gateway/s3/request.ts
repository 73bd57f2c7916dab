/**
 * The representation of an S3 request, with helpers that read its bucket, key, parameters and body
 * and that send its response.
 */

import type { Clock } from '../../base/index.js'
import type { Buckets } from '../../drive/index.js'
import type { PublicAction } from '../../metadata/index.js'
import type { Verb } from '../access/principal.js'
import type { ApiCall, AuditKind } from '../api/api-call.js'
import { endEarly, type HttpCall, send } from '../http/http.js'
import { parseXml, type XmlElement, type XmlFields, xmlDocument } from '../http/xml.js'
import type { ByteTransfer } from '../routes/byte-transfer.js'
import { dropPlaceholderChecksum } from './amz-headers.js'
import type { BodyHashes } from './body-hash.js'
import { S3Error } from './errors.js'
import { type BodySigning, ObjectBody } from './object-body.js'
import type { PublicCalls } from './public-calls.js'

const NAMESPACE = 'http://s3.amazonaws.com/doc/2006-03-01/'
const GRANTEE = '<Grantee xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:type='
/**
 * Maximum size, in bytes, of an XML request body. This is enough to delete 1,000 objects with keys
 * of maximum length.
 */
const XML_BYTES_MAX = 4 * 1024 * 1024

export interface S3Components {
  /** The cluster's clock. */
  clock: Pick<Clock, 'now' | 'confirmedNow'>
  buckets: Buckets
  transfer: ByteTransfer
  hashes: BodyHashes
}

export interface ObjectAddress {
  /** The bucket name, or empty for a service-level request such as ListBuckets. */
  bucket: string
  /** The object key, or empty for a request on the bucket itself. */
  key: string
}

export interface S3Request extends ObjectAddress, S3Components {
  http: HttpCall
  call: ApiCall
  signing: BodySigning
  publicCalls: PublicCalls
}

export interface S3Operation {
  readonly name: string
  readonly method: string
  readonly on: 'service' | 'bucket' | 'object'
  /**
   * The query parameter or header that distinguishes this operation from others with the same
   * method.
   */
  readonly selector?: string
  readonly verb: Verb
  readonly audit?: AuditKind
  /**
   * The action that a bucket policy must grant to make this operation public. If undefined, it can
   * never be public.
   */
  readonly action?: PublicAction
  /**
   * Additional query parameters that a PUT, POST or DELETE accepts. Any others are rejected; see
   * `unsupported.ts`.
   */
  readonly parameters?: readonly string[]
  run(request: S3Request): Promise<void>
}

/**
 * Splits a URL path of the form `/bucket/key` into the decoded bucket name and key.
 * @throws S3Error InvalidURI if the percent-encoding is invalid
 */
export function targetOf(path: string): ObjectAddress {
  const [, bucket = '', key = ''] = /^\/([^/]*)(?:\/(.*))?$/s.exec(path) ?? []
  try {
    return { bucket: decodeURIComponent(bucket), key: decodeURIComponent(key) }
  } catch (cause) {
    throw new S3Error('InvalidURI', undefined, { cause })
  }
}

/**
 * Returns the URL of an object in the request's bucket, in the same style (path or virtual-hosted)
 * as the request.
 */
export function locationOf({ http, bucket, key: asked }: S3Request, key: string): string {
  const inPath = targetOf(http.path)
  const start = inPath.bucket === bucket && inPath.key === asked ? `/${bucket}` : ''
  const path = key.split('/').map(encodeURIComponent).join('/')
  return `${http.sender.origin}${start}/${path}`
}

export const PARTS_MAX = 10_000

/**
 * Returns the request's `partNumber` parameter.
 * @throws S3Error unless it is an integer from 1 to 10,000
 */
export function partNumberOf({ http }: Pick<S3Request, 'http'>): number {
  const number = http.query.get('partNumber') ?? ''
  if (/^\d{1,5}$/.test(number) && Number(number) >= 1 && Number(number) <= PARTS_MAX) {
    return Number(number)
  }
  throw new S3Error(
    'InvalidArgument',
    `Part number must be an integer between 1 and ${PARTS_MAX}, inclusive.`,
  )
}

/** Returns the first value of a request header. */
export function headerOf({ http }: Pick<S3Request, 'http'>, name: string): string | undefined {
  const value = http.request.headers[name]
  return Array.isArray(value) ? value[0] : value
}

/** Sends an XML response with the root element `name` in the S3 namespace. */
export function sendXml({ http }: S3Request, name: string, fields: XmlFields, status = 200): void {
  // Clients read the grantee's type, which is the only XML attribute in S3 responses.
  const text = xmlDocument(name, NAMESPACE, fields)
    .replace('<Grantee><ID>', `${GRANTEE}"CanonicalUser"><ID>`)
    .replace('<Grantee><URI>', `${GRANTEE}"Group"><URI>`)
  send(http.response, status, 'application/xml', text)
}

/** Sends a response without a body. */
export function sendEmpty({ http }: S3Request, status: number): void {
  http.response.statusCode = status
  if (status !== 204) http.response.setHeader('content-length', 0)
  endEarly(http.request, http.response)
}

/**
 * Passes the request body to `work`. The body is verified as it is read.
 * @param checksum the algorithm to compute if the client sends no checksum
 */
function withBody<T>(
  request: S3Request,
  work: (body: ObjectBody) => Promise<T>,
  checksum?: string,
): Promise<T> {
  const { http, transfer, signing, hashes } = request
  dropPlaceholderChecksum(http)
  return transfer.withBody(http, (source) => {
    const body = new ObjectBody(source, http.request.headers, { signing, hashes, wanted: checksum })
    http.askForBody?.()
    return work(body)
  })
}

/**
 * Passes the body of an object or part to `work`, as {@link withBody} does, but requires its length
 * to be declared.
 * @throws S3Error if an HTTP/1 request has neither `Content-Length` nor `Transfer-Encoding`
 */
export function withObject<T>(
  request: S3Request,
  work: (body: ObjectBody) => Promise<T>,
  checksum?: string,
): Promise<T> {
  const { headers } = request.http.request
  const isKnown = ['content-length', 'transfer-encoding'].some(
    (name) => headers[name] !== undefined,
  )
  if (!isKnown && request.http.request.httpVersionMajor === 1) {
    throw new S3Error('MissingContentLength')
  }
  return withBody(request, work, checksum)
}

/**
 * Reads and parses an XML request body. Returns undefined if the body is empty.
 * @throws S3Error if it is too large or malformed
 */
export async function readXml(request: S3Request, root: string): Promise<XmlElement | undefined> {
  const text = await readText(request)
  return text === '' ? undefined : xmlOf(text, root)
}

/**
 * Reads and verifies the whole request body, and returns it as text.
 * @throws S3Error if it is larger than 4 MiB or fails verification
 */
export async function readText(request: S3Request): Promise<string> {
  if (request.signing.claim.payload.startsWith('STREAMING-UNSIGNED')) {
    throw new S3Error('InvalidRequest', 'The value of x-amz-content-sha256 header is invalid.')
  }
  return withBody(request, async (body) => {
    const pieces: Uint8Array[] = []
    for await (const piece of body) {
      if (body.sizeBytes > XML_BYTES_MAX) throw new S3Error('EntityTooLarge')
      pieces.push(Buffer.from(piece))
    }
    return Buffer.concat(pieces).toString()
  })
}

/**
 * Parses an XML document whose root element is `root`.
 * @throws S3Error MalformedXML if parsing fails
 */
export async function xmlOf(text: string, root: string): Promise<XmlElement> {
  try {
    return await parseXml(text, root)
  } catch (cause) {
    throw new S3Error('MalformedXML', undefined, { cause })
  }
}
