/** S3 operations that start multipart uploads, store their parts, and abort them. */

import type { MultipartUpload, ObjectDetails, StoredObject } from '../../drive/index.js'
import { aclOfObject } from './acl.js'
import { bucketOf } from './bucket-operations.js'
import { checksumFields, checksumNamed } from './checksums.js'
import { invalidHeader, S3Error } from './errors.js'
import { lockOfNew } from './lock-operations.js'
import { HashedBytes, type ObjectBody } from './object-body.js'
import { objectMetadataIn, setChecksum } from './object-headers.js'
import { checkKey, copySourceOf, findSource, sumsOf } from './object-operations.js'
import { partsOf } from './object-parts.js'
import {
  headerOf,
  partNumberOf,
  type S3Request,
  sendEmpty,
  sendXml,
  withObject,
} from './request.js'

const COMPOSITE = 'COMPOSITE'
const FULL = 'FULL_OBJECT'

export type Sums = Pick<ObjectDetails, 'etag' | 'checksum'>

/**
 * Implements CreateMultipartUpload, which records the metadata of the future object and returns an
 * upload ID.
 */
export async function createMultipartUpload(request: S3Request): Promise<void> {
  const { buckets, bucket, key, call, http } = request
  checkKey(key)
  await bucketOf(request)
  const checksum = wantedChecksum(request)
  const described = { ...objectMetadataIn(request), ...(await lockOfNew(request)) }
  const details = { ...described, ...(await aclOfObject(request)), etag: '', checksum }
  const id = await buckets.multipart.create({ bucket, key, details }, call.options)
  if (checksum !== undefined) {
    const { algorithm, isComposite } = checksum
    http.response.setHeader('x-amz-checksum-algorithm', algorithm.toUpperCase())
    http.response.setHeader('x-amz-checksum-type', isComposite ? 'COMPOSITE' : 'FULL_OBJECT')
  }
  sendXml(request, 'InitiateMultipartUploadResult', { Bucket: bucket, Key: key, UploadId: id })
}

/**
 * Returns the checksum algorithm and type requested for the object. The value is computed later
 * from the parts.
 * @throws S3Error if the algorithm is unknown or doesn't support the type
 */
function wantedChecksum(request: S3Request): ObjectDetails['checksum'] {
  const algorithm = checksumNamed(headerOf(request, 'x-amz-checksum-algorithm'))
  const type = checksumTypeOf(request)
  if (algorithm === undefined) {
    if (type === undefined) return undefined
    throw new S3Error(
      'InvalidRequest',
      'The x-amz-checksum-type header can only be used with the x-amz-checksum-algorithm header.',
    )
  }
  const isCrc = algorithm.startsWith('crc')
  const types = algorithm === 'crc64nvme' ? [FULL] : isCrc ? [COMPOSITE, FULL] : [COMPOSITE]
  if (type === undefined || types.includes(type)) {
    return { algorithm, value: '', isComposite: (type ?? types[0]) === COMPOSITE }
  }
  throw new S3Error(
    'InvalidRequest',
    `The ${type} checksum type cannot be used with the ${algorithm} checksum algorithm.`,
  )
}

/**
 * Returns the upper-case value of the `x-amz-checksum-type` header, if present.
 * @throws S3Error if it is neither `COMPOSITE` nor `FULL_OBJECT`
 */
export function checksumTypeOf(request: S3Request): string | undefined {
  const type = headerOf(request, 'x-amz-checksum-type')?.toUpperCase()
  if (type === undefined || type === COMPOSITE || type === FULL) return type
  throw invalidHeader('x-amz-checksum-type')
}

/**
 * Looks up the multipart upload that the `uploadId` parameter refers to.
 * @throws S3Error NoSuchUpload if it doesn't exist, for example because it was completed or aborted
 */
export async function uploadOf(request: S3Request): Promise<MultipartUpload> {
  const { buckets, bucket, key, call, http } = request
  const id = http.query.get('uploadId') ?? ''
  const found = await buckets.multipart.find(id, { bucket, key }, call.options)
  if (found !== undefined && (!call.isPublic || isPlain(found))) return found
  await bucketOf(request)
  throw new S3Error('NoSuchUpload')
}

/**
 * Checks whether an upload has no public ACL, tags or lock, so that an anonymous client could have
 * started it. Public access is limited to these uploads, because anonymous parts would otherwise
 * inherit those settings.
 */
export function isPlain({ details: { publicMark, tags, lock } }: MultipartUpload): boolean {
  return publicMark === undefined && tags.size === 0 && !lock?.untilMs && !lock?.hasHold
}

/** Implements UploadPart, which stores the request body as one part of a multipart upload. */
export async function uploadPart(request: S3Request): Promise<void> {
  const number = partNumberOf(request)
  const upload = await uploadOf(request)
  const wanted = upload.details.checksum?.algorithm
  const store = (body: ObjectBody) => {
    // A client that uses a presigned URL can't add a checksum, so this node computes it.
    const isPresigned = headerOf(request, 'authorization') === undefined
    checkAlgorithm(upload.details.checksum, body.algorithm ?? (isPresigned ? wanted : undefined))
    return putPart(request, upload, number, body, () => sumsOf(body))
  }
  const details = await withObject(request, store, wanted)
  request.http.response.setHeader('etag', `"${details.etag}"`)
  setChecksum(request.http.response, details.checksum)
  sendEmpty(request, 200)
}

/**
 * Checks that a part uses the checksum algorithm of its upload.
 * @throws S3Error if the algorithms differ
 */
function checkAlgorithm(wanted: ObjectDetails['checksum'], algorithm: string | undefined): void {
  if (wanted === undefined || wanted.algorithm === algorithm) return
  if (algorithm === undefined && !wanted.isComposite) return
  throw new S3Error(
    'InvalidRequest',
    `Checksum Type mismatch occurred, expected checksum Type: ${wanted.algorithm.toUpperCase()}, actual checksum Type: ${algorithm?.toUpperCase() ?? 'null'}`,
  )
}

async function putPart(
  { buckets, call, publicCalls }: S3Request,
  upload: MultipartUpload,
  number: number,
  body: AsyncIterable<Uint8Array> & Partial<Pick<ObjectBody, 'sha256'>>,
  sums: () => Pick<ObjectDetails, 'etag' | 'checksum'>,
): Promise<ObjectDetails> {
  const none = new Map<string, string>()
  let details: ObjectDetails | undefined
  await buckets.multipart.putPart(upload, number, publicCalls.limitUpload(call, body), {
    ...call.options,
    sha256: body.sha256,
    details: () => {
      details = { headers: none, metadata: none, tags: none, ...sums() }
      return details
    },
  })
  return details!
}

/**
 * Implements UploadPartCopy, which stores an existing object, or a range of it, as one part. Where
 * possible, the part shares the source's data instead of reading it.
 */
export async function uploadPartCopy(request: S3Request): Promise<void> {
  const { buckets, call } = request
  const number = partNumberOf(request)
  await bucketOf(request)
  const from = copySourceOf(request)
  const upload = await uploadOf(request)
  const { source, earlier } = await findSource(request, from)
  const range = copyRangeOf(request, source.sizeBytes)
  const wanted = checksumNamed(upload.details.checksum?.algorithm)
  const { etag, checksum } = source.details
  const hasSums =
    /^[0-9a-f]{32}$/.test(etag) &&
    (wanted === undefined || (checksum?.algorithm === wanted && !checksum.isComposite))
  if (range.offset === undefined && hasSums && earlier === undefined) {
    const sums = { etag, checksum: wanted && checksum }
    const whole = { ...source, bucket: from.bucket, details: { ...source.details, ...sums } }
    await buckets.copyPart(whole, upload, number, call.options)
    sendCopied(request, sums)
    return
  }
  const { offset = 0, length = source.sizeBytes } = range
  const known = wanted && checksumOfRange(source, offset, length)
  if (known?.algorithm === wanted) {
    const part = { offset, length, checksum: known }
    const sums = await buckets.multipart.shareColdPart(upload, number, source, part, call.options)
    if (sums !== undefined) return sendCopied(request, sums)
  }
  // Open the exact version that was checked, even if the object has since been replaced.
  const content = await buckets.versions.open(source, call.options)
  try {
    const body = new HashedBytes(
      content.stream({ ...range, ...call.options }),
      request.hashes,
      wanted,
    )
    sendCopied(request, await putPart(request, upload, number, body, () => sumsOf(body)))
  } finally {
    content.close()
  }
}

/**
 * Returns the stored checksum of a byte range. It is only available if the range is the whole
 * object or exactly one of its parts, and the checksum is not composite.
 */
function checksumOfRange(
  { details, sizeBytes }: StoredObject,
  offset: number,
  length: number,
): ObjectDetails['checksum'] {
  if (length === sizeBytes && !details.checksum?.isComposite) return details.checksum
  const part = partsOf(details).find((each) => each.offset === offset && each.length === length)
  const { algorithm = '', value } = part?.checksum ?? {}
  return value === undefined ? undefined : { algorithm, value, isComposite: false }
}

function sendCopied(request: S3Request, { etag, checksum }: Sums): void {
  sendXml(request, 'CopyPartResult', {
    LastModified: new Date(request.clock.now()).toISOString(),
    ETag: `"${etag}"`,
    ...checksumFields(checksum),
  })
}

function copyRangeOf(request: S3Request, sizeBytes: number): { offset?: number; length?: number } {
  const range = headerOf(request, 'x-amz-copy-source-range')
  if (range === undefined) return {}
  const [, first, last] = /^bytes=(\d+)-(\d+)$/.exec(range) ?? []
  const offset = Number(first)
  const end = Number(last) + 1
  if (first !== undefined && offset < end && end <= sizeBytes) {
    return { offset, length: end - offset }
  }
  throw new S3Error(
    'InvalidArgument',
    !(offset < end)
      ? 'The x-amz-copy-source-range value must be of the form bytes=first-last where first and last are the zero-based offsets of the first and last bytes to copy'
      : `Range specified is not valid for source object of size: ${sizeBytes}`,
  )
}

/** Implements AbortMultipartUpload, which discards an upload and its parts. */
export async function abortMultipartUpload(request: S3Request): Promise<void> {
  const upload = await uploadOf(request)
  const time = headerOf(request, 'x-amz-if-match-initiated-time')
  // The header only has a resolution of whole seconds.
  if (time !== undefined && Date.parse(time) !== upload.startedMs - (upload.startedMs % 1000)) {
    throw new S3Error('PreconditionFailed')
  }
  await request.buckets.multipart.abort(upload, request.call.options)
  sendEmpty(request, 204)
}
