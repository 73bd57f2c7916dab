/** Converts between the headers of a request and what is kept about an object. */

import type { ObjectDetails, StoredObject } from '../../drive/index.js'
import type { HttpResponse } from '../http/http.js'
import { policyOf } from '../routes/byte-transfer.js'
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

/** Headers that are kept, and sent with the object. */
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
/** Kept and sent too. It has no effect, because a bucket can't be a website. */
export const REDIRECT = 'x-amz-website-redirect-location'
const DEFAULT_TYPE = 'binary/octet-stream'

export type Described = Pick<ObjectDetails, 'headers' | 'metadata' | 'tags' | 'storageClass'>

/** What a new object is to have. @throws S3Error */
export function describedIn(request: S3Request): Described {
  const tags = tagsOfHeader(headerOf(request, 'x-amz-tagging') ?? '')
  return { ...headersIn(request), tags, storageClass: storageClassIn(request) }
}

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

/** `aws-chunked` is only the encoding of the request. */
function withoutChunks(encoding: string | undefined): string | undefined {
  const encodings = encoding?.split(',').filter((one) => one.trim() !== 'aws-chunked')
  return encodings?.join(',').trim()
}

/** Sets the headers with which an object is sent, except its size and checksum. */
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
  // Pages of other sites show public and presigned objects. No cookie gives access to them.
  response.setHeader('cross-origin-resource-policy', 'cross-origin')
  response.setHeader('etag', `"${details.etag}"`)
  response.setHeader('last-modified', new Date(modifiedMs).toUTCString())
  response.setHeader('accept-ranges', 'bytes')
  const storageClass = storageClassOf(details)
  response.setHeader(STORAGE_CLASS, storageClass)
  // Otherwise the AWS CLI refuses to read the object.
  if (ARCHIVE_CLASSES.includes(storageClass)) {
    response.setHeader('x-amz-restore', 'ongoing-request="false"')
  }
  for (const name of request.http.query.size > 0 ? KEPT : []) {
    const value = request.http.query.get(`response-${name}`)
    if (value !== null) response.setHeader(name, headerValueOf(`response-${name}`, value))
  }
  // Browsers open presigned addresses, and the client has chosen the type.
  response.setHeader('content-security-policy', policyOf(`${response.getHeader('content-type')}`))
}

export function setChecksum(response: HttpResponse, checksum: ObjectDetails['checksum']): void {
  if (checksum === undefined) return
  response.setHeader(`x-amz-checksum-${checksum.algorithm}`, checksum.value)
  response.setHeader('x-amz-checksum-type', checksum.isComposite ? 'COMPOSITE' : 'FULL_OBJECT')
}
