/** Lists the objects in a bucket with ListObjects and ListObjectsV2. */

import { type ListedObject, listedObject } from '../../drive/index.js'
import { element, escapeXml, type XmlFields, XmlText } from '../http/xml.js'
import { bucketOf, ownerOf } from './bucket-operations.js'
import { S3Error } from './errors.js'
import { type S3Request, sendXml } from './request.js'
import { encodeForAws } from './signature.js'
import { storageClassOf } from './storage-classes.js'

const KEYS_MAX = 1000

/** Implements ListObjects (version 1), which paginates with a marker. */
export async function listObjects(request: S3Request): Promise<void> {
  const { query } = request.http
  const marker = query.get('marker') ?? ''
  const { encode, page, fields } = await list(request, marker, true)
  const last = page.items.at(-1)?.key ?? ''
  sendXml(request, 'ListBucketResult', {
    ...fields,
    Marker: encode(marker),
    ...(page.isTruncated && { NextMarker: encode(last) }),
  })
}

/**
 * Implements ListObjectsV2, which paginates with a continuation token that encodes the last key.
 */
export async function listObjectsV2(request: S3Request): Promise<void> {
  const { query } = request.http
  const token = query.get('continuation-token')
  if (token === '') {
    throw new S3Error('InvalidArgument', 'The continuation token provided is incorrect')
  }
  const startAfter = query.get('start-after') ?? ''
  const after = token === null ? startAfter : keyOfToken(token)
  const hasOwner = query.get('fetch-owner') === 'true'
  const { encode, page, fields } = await list(request, after, hasOwner)
  const last = page.items.at(-1)?.key ?? ''
  sendXml(request, 'ListBucketResult', {
    ...fields,
    KeyCount: page.items.length,
    ...(startAfter !== '' && { StartAfter: encode(startAfter) }),
    ...(token !== null && { ContinuationToken: token }),
    ...(page.isTruncated && { NextContinuationToken: tokenOf(last) }),
  })
}

async function list(request: S3Request, after: string, hasOwner: boolean) {
  const { http, buckets, bucket, call } = request
  const { query } = http
  const prefix = query.get('prefix') ?? ''
  const delimiter = query.get('delimiter') ?? ''
  const limit = maxOf(query.get('max-keys'))
  const encode = encoderOf(query)
  await bucketOf(request)
  const page = await buckets.keys(bucket, { prefix, delimiter, after, limit }, call.options)
  const owner = hasOwner ? element('Owner', ownerOf(request)) : ''
  const fields: XmlFields = {
    Name: bucket,
    Prefix: encode(prefix),
    ...(delimiter !== '' && { Delimiter: encode(delimiter) }),
    MaxKeys: limit,
    ...(query.has('encoding-type') && { EncodingType: 'url' }),
    IsTruncated: page.isTruncated,
    Contents: new XmlText(
      page.items
        .map(({ key, info }) =>
          info === undefined ? '' : contentsOf(encode(key), listedObject(info), owner),
        )
        .join(''),
    ),
    CommonPrefixes: page.items.flatMap(({ key, info }) =>
      info === undefined ? { Prefix: encode(key) } : [],
    ),
  }
  return { encode, page, fields }
}

/**
 * Renders the `Contents` element for one object. It is built directly as text, because a listing
 * can have millions of objects.
 */
function contentsOf(
  key: string,
  { details, modifiedMs, sizeBytes }: ListedObject,
  owner: string,
): string {
  const { etag, checksum } = details
  const time = new Date(modifiedMs).toISOString()
  const sum =
    checksum === undefined
      ? ''
      : `<ChecksumAlgorithm>${checksum.algorithm.toUpperCase()}</ChecksumAlgorithm><ChecksumType>${checksum.isComposite ? 'COMPOSITE' : 'FULL_OBJECT'}</ChecksumType>`
  return `<Contents><Key>${escapeXml(key)}</Key><LastModified>${time}</LastModified><ETag>&quot;${escapeXml(etag)}&quot;</ETag>${sum}<Size>${sizeBytes}</Size>${owner}<StorageClass>${storageClassOf(details)}</StorageClass></Contents>`
}

/**
 * Parses a limit such as `max-keys`, capped at `max`. Returns `max` if the parameter is missing or
 * empty.
 * @throws S3Error if it is not a non-negative integer
 */
export function maxOf(text: string | null, max = KEYS_MAX): number {
  if (text === null || text === '') return max
  if (/^\d{1,10}$/.test(text)) return Math.min(Number(text), max)
  throw new S3Error(
    'InvalidArgument',
    /^-\d+$/.test(text)
      ? `Argument ${text} must be an integer between 0 and 2147483647`
      : `Provided ${text} not an integer or within integer range`,
  )
}

/**
 * Returns the function that encodes keys according to `encoding-type`. Clients can request
 * URL-encoded keys because XML can't represent every character.
 */
export function encoderOf(query: URLSearchParams): (text: string) => string {
  const type = query.get('encoding-type')
  if (type === null) return (text) => text
  if (type.toLowerCase() !== 'url') {
    throw new S3Error('InvalidArgument', 'Invalid Encoding Method specified in Request')
  }
  return (text) => text.split('/').map(encodeForAws).join('/')
}

function tokenOf(key: string): string {
  return Buffer.from(key).toString('base64url')
}

function keyOfToken(token: string): string {
  const key = Buffer.from(token, 'base64url').toString()
  if (tokenOf(key) === token) return key
  throw new S3Error('InvalidArgument', 'The continuation token provided is incorrect')
}
