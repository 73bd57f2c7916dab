/** Converts between HTTP headers and the stored metadata of an object. */

import type { ObjectDetails, StoredObject } from '../../drive/index.js'
import type { HttpResponse } from '../http/http.js'
import { contentSecurityPolicyOf } from '../routes/byte-transfer.js'
import { headerValueOf } from './amz-headers.js'
import { S3Error } from './errors.js'
import { setLockHeaders } from './lock-operations.js'
import { headerOf, type S3Request } from './request.js'
import {
  ARCHIVE_CLASSES,
  STORAGE_CLASS,
  storageClassIn,
  storageClassOf,
} from './storage-classes.js'
import { tagsOfHeader } from './tags.js'

/** Headers that are stored with an object and returned when it is read. */
const KEPT = [
  'content-type',
  'cache-control',
  'content-disposition',
  'content-encoding',
  'content-language',
  'expires',
]
const METADATA = 'x-amz-meta-'
const METADATA_BYTES_MAX = 2048
/**
 * The website redirect header. It is stored and returned, but has no effect because buckets can't
 * host websites.
 */
export const REDIRECT = 'x-amz-website-redirect-location'
const DEFAULT_TYPE = 'binary/octet-stream'

export type Described = Pick<ObjectDetails, 'headers' | 'metadata' | 'tags' | 'storageClass'>

/**
 * Returns the headers, user metadata, tags and storage class that the request specifies for a new
 * object.
 * @throws S3Error if any of them is invalid
 */
export function objectMetadataIn(request: S3Request): Described {
  const tags = tagsOfHeader(headerOf(request, 'x-amz-tagging') ?? '')
  return { ...headersIn(request), tags, storageClass: storageClassIn(request) }
}

/**
 * Extracts the stored headers and the user metadata (`x-amz-meta-*`) from a request.
 * @throws S3Error if the redirect location is invalid or the metadata exceeds 2 KiB
 */
export function headersIn(request: S3Request): Pick<Described, 'headers' | 'metadata'> {
  const headers = new Map<string, string>()
  for (const name of KEPT) {
    const value = headerOf(request, name)
    const kept = name === 'content-encoding' ? withoutChunks(value) : value
    if (kept) headers.set(name, kept)
  }
  const redirect = headerOf(request, REDIRECT)
  if (redirect) {
    if (!/^(https?:\/)?\//.test(redirect)) throw new S3Error('InvalidRedirectLocation')
    headers.set(REDIRECT, redirect)
  }
  const metadata = new Map<string, string>()
  let bytes = 0
  for (const [name, value] of Object.entries(request.http.request.headers)) {
    if (!name.startsWith(METADATA)) continue
    const key = name.slice(METADATA.length)
    bytes += key.length + `${value}`.length
    metadata.set(key, `${value}`)
  }
  if (bytes > METADATA_BYTES_MAX) throw new S3Error('MetadataTooLarge')
  return { headers, metadata }
}

/**
 * Removes `aws-chunked` from a `Content-Encoding`, because it describes the request rather than the
 * object.
 */
function withoutChunks(encoding: string | undefined): string | undefined {
  const encodings = encoding?.split(',').filter((one) => one.trim() !== 'aws-chunked')
  return encodings?.join(',').trim()
}

/** Sets the response headers for an object, except for its size and checksum. */
export function setObjectHeaders(request: S3Request, object: StoredObject): void {
  const { response } = request.http
  const { details, modifiedMs } = object
  response.setHeader('content-type', details.headers.get('content-type') ?? DEFAULT_TYPE)
  for (const [name, value] of details.headers) response.setHeader(name, value)
  for (const [name, value] of details.metadata) response.setHeader(`${METADATA}${name}`, value)
  if (!request.call.isPublic) {
    if (details.tags.size > 0) response.setHeader('x-amz-tagging-count', details.tags.size)
    setLockHeaders(response, object)
  }
  // Other sites may embed public and presigned objects. This is safe because cookies never grant
  // access to them.
  response.setHeader('cross-origin-resource-policy', 'cross-origin')
  response.setHeader('etag', `"${details.etag}"`)
  response.setHeader('last-modified', new Date(modifiedMs).toUTCString())
  response.setHeader('accept-ranges', 'bytes')
  const storageClass = storageClassOf(details)
  response.setHeader(STORAGE_CLASS, storageClass)
  // Without this header, the AWS CLI refuses to read the object.
  if (ARCHIVE_CLASSES.includes(storageClass)) {
    response.setHeader('x-amz-restore', 'ongoing-request="false"')
  }
  for (const name of request.http.query.size > 0 ? KEPT : []) {
    const value = request.http.query.get(`response-${name}`)
    if (value !== null) response.setHeader(name, headerValueOf(`response-${name}`, value))
  }
  // Browsers open presigned URLs directly, and the content type was chosen by the client.
  response.setHeader(
    'content-security-policy',
    contentSecurityPolicyOf(`${response.getHeader('content-type')}`),
  )
}

/** Sets the response headers for a checksum and its type, if there is a checksum. */
export function setChecksum(response: HttpResponse, checksum: ObjectDetails['checksum']): void {
  if (checksum === undefined) return
  response.setHeader(`x-amz-checksum-${checksum.algorithm}`, checksum.value)
  response.setHeader('x-amz-checksum-type', checksum.isComposite ? 'COMPOSITE' : 'FULL_OBJECT')
}
