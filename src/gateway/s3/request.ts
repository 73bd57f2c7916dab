/** One request of S3: its bucket, key and parameters, and the forms of its answers. */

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
/** Enough to delete 1,000 objects with the longest keys. */
const XML_BYTES_MAX = 4 * 1024 * 1024

export interface S3Components {
  /** The cluster's time. */
  clock: Pick<Clock, 'now' | 'confirmedNow'>
  buckets: Buckets
  transfer: ByteTransfer
  hashes: BodyHashes
}

export interface ObjectAddress {
  /** Empty if the request is about all buckets. */
  bucket: string
  /** Empty if the request is about the bucket. */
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
  /** The parameter or header that selects this operation among those with the same method. */
  readonly selector?: string
  readonly verb: Verb
  readonly audit?: AuditKind
  /** What a policy must grant so that anybody may send it. Undefined: it is never public. */
  readonly action?: PublicAction
  /** Further parameters of a PUT, POST or DELETE. Others are refused: see `unsupported.ts`. */
  readonly parameters?: readonly string[]
  run(request: S3Request): Promise<void>
}

/** Splits `/bucket/key`. @throws S3Error */
export function targetOf(path: string): ObjectAddress {
  const [, bucket = '', key = ''] = /^\/([^/]*)(?:\/(.*))?$/s.exec(path) ?? []
  try {
    return { bucket: decodeURIComponent(bucket), key: decodeURIComponent(key) }
  } catch (cause) {
    throw new S3Error('InvalidURI', undefined, { cause })
  }
}

/** The address of an object of the request's bucket, in the style that the request has used. */
export function locationOf({ http, bucket, key: asked }: S3Request, key: string): string {
  const inPath = targetOf(http.path)
  const start = inPath.bucket === bucket && inPath.key === asked ? `/${bucket}` : ''
  const path = key.split('/').map(encodeURIComponent).join('/')
  return `${http.sender.origin}${start}/${path}`
}

export const PARTS_MAX = 10_000

/** The number of the part that the request is about. @throws S3Error */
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

/** The first value of a header. */
export function headerOf({ http }: Pick<S3Request, 'http'>, name: string): string | undefined {
  const value = http.request.headers[name]
  return Array.isArray(value) ? value[0] : value
}

export function sendXml({ http }: S3Request, name: string, fields: XmlFields, status = 200): void {
  // Programs read the type of a grantee, the only attribute that S3 has.
  const text = xmlDocument(name, NAMESPACE, fields)
    .replace('<Grantee><ID>', `${GRANTEE}"CanonicalUser"><ID>`)
    .replace('<Grantee><URI>', `${GRANTEE}"Group"><URI>`)
  send(http.response, status, 'application/xml', text)
}

export function sendEmpty({ http }: S3Request, status: number): void {
  http.response.statusCode = status
  if (status !== 204) http.response.setHeader('content-length', 0)
  endEarly(http.request, http.response)
}

/** Passes the checked body to `work`. @param checksum calculated if the client has sent none */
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

/** Like {@link withBody}, for the bytes of an object. @throws S3Error if the client doesn't say how many it sends */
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

/** Reads a body of XML. Undefined if it is empty. @throws S3Error */
export async function readXml(request: S3Request, root: string): Promise<XmlElement | undefined> {
  const text = await readText(request)
  return text === '' ? undefined : xmlOf(text, root)
}

/** @throws S3Error */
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

/** @throws S3Error */
export async function xmlOf(text: string, root: string): Promise<XmlElement> {
  try {
    return await parseXml(text, root)
  } catch (cause) {
    throw new S3Error('MalformedXML', undefined, { cause })
  }
}
