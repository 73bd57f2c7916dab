/**
 * The S3 operations on single objects: PutObject, GetObject, HeadObject, CopyObject and
 * DeleteObject. This file translates the headers, conditions and errors of S3, and leaves storage
 * to the request's `buckets`. Multipart uploads and bulk deletion reuse its helpers.
 *
 * Conditional writes use optimistic concurrency. A condition such as `If-Match` is evaluated
 * against the current object, and then turned into the entry version that the commit must still
 * find, where 0 means that the object must not exist. If another write wins the race, the commit
 * fails and the client gets PreconditionFailed, just as if the condition had failed at the start.
 *
 * PutObject streams the body and verifies it along the way. The ETag and checksum are only known at
 * the end, so the object's details are passed as a callback.
 *
 * GetObject obtains the metadata and the data from a single open, so the headers describe the bytes
 * that follow even if the object is replaced concurrently. For the same reason, public access is
 * checked again against the object that was actually opened. A checksum is only sent if it covers
 * exactly the bytes in the response.
 *
 * CopyObject refers to the source's data rather than transferring it. It only reads the data if the
 * client asks for a checksum that the source doesn't have.
 */

import { posix } from 'node:path'
import { toDpsError } from '../../base/index.js'
import { BUCKET_NAME, type ObjectDetails, type StoredObject } from '../../drive/index.js'
import type { OpenContent } from '../../read/index.js'
import { isAnonymous } from '../access/principal.js'
import { ResponseWriter } from '../http/body.js'
import { unmetCondition } from '../http/conditions.js'
import { matchesEtag } from '../http/http.js'
import { type ByteRange, contentRange, parseRanges } from '../http/ranges.js'
import { openOptionsOf } from '../routes/byte-transfer.js'
import { aclOfObject } from './acl.js'
import { bucketOf } from './bucket-operations.js'
import { checksumFields, checksumNamed, checksumOf } from './checksums.js'
import { invalidArgument, S3Error, type S3ErrorCode } from './errors.js'
import { lockInHeaders, lockOfNew } from './lock-operations.js'
import { checkVersionId, versionOf } from './named-version.js'
import type { ObjectBody } from './object-body.js'
import {
  headersIn,
  objectMetadataIn,
  REDIRECT,
  setChecksum,
  setObjectHeaders,
} from './object-headers.js'
import { partsOf } from './object-parts.js'
import {
  headerOf,
  type ObjectAddress,
  partNumberOf,
  type S3Request,
  sendEmpty,
  sendXml,
  withObject,
} from './request.js'
import { STORAGE_CLASS, storageClassIn } from './storage-classes.js'
import { tagsOfHeader } from './tags.js'
import {
  earlierVersion,
  removeVersion,
  rethrowWithDeleteMarker,
  setCreatedVersionHeader,
  setVersionHeader,
} from './version-operations.js'

const KEY_BYTES_MAX = 1024
const IF_SIZE = 'x-amz-if-match-size'
const IF_TIME = 'x-amz-if-match-last-modified-time'
const CONDITIONS = ['if-match', 'if-none-match', IF_SIZE, IF_TIME]
/**
 * Request headers that modify an object. Any of them makes it valid to copy an object onto itself.
 */
const CHANGING = ['x-amz-object-lock-mode', 'x-amz-checksum-algorithm', STORAGE_CLASS, REDIRECT]
/** Maximum size, in bytes, of an object that is uploaded in a single request. */
export const PUT_BYTES_MAX = 5 * 1024 ** 3

/**
 * Implements PutObject, which stores the verified request body under the key. Supports `If-Match`
 * and `If-None-Match: *`.
 */
export async function putObject(request: S3Request): Promise<void> {
  const { buckets, bucket, key, call, http, publicCalls } = request
  checkKey(key)
  await bucketOf(request, { isPut: true })
  const described = objectMetadataIn(request)
  const lock = await lockInHeaders(request)
  const expected = await expectedVersion(request)
  let details: ObjectDetails | undefined
  let version: number | undefined
  if (Number(headerOf(request, 'content-length')) > PUT_BYTES_MAX) {
    throw new S3Error('EntityTooLarge')
  }
  const sizeBytes = await withObject(request, async (body) => {
    const acl = await aclOfObject(request)
    const put = {
      sha256: body.sha256,
      details: () => {
        details = { lock, ...described, ...acl, ...sumsOf(body) }
        return details
      },
      ...expected,
      ...call.options,
    }
    version = await buckets
      .put(bucket, key, publicCalls.limitUpload(call, body), put)
      .catch(async (error) => {
        if (toDpsError(error).code === 'NOT_FOUND') await bucketOf(request)
        return asPrecondition(request)(error)
      })
    return body.sizeBytes
  })
  await setCreatedVersionHeader(request, version)
  const { response } = http
  response.setHeader('etag', `"${details?.etag ?? ''}"`)
  response.setHeader('x-amz-object-size', sizeBytes)
  setChecksum(response, details?.checksum)
  sendEmpty(request, 200)
}

/**
 * Validates the key of a new object.
 * @throws S3Error if it is longer than 1,024 bytes or, read as a path, escapes the bucket
 */
export function checkKey(key: string): void {
  if (Buffer.byteLength(key) > KEY_BYTES_MAX) throw new S3Error('KeyTooLongError')
  if (isOutside(key)) throw new S3Error('400')
}

/**
 * Checks whether the key, interpreted as a path, escapes its bucket. A client that copies the
 * bucket to a local folder would write that object outside the folder. The key `/` is allowed,
 * because s3fs stores the bucket's attributes there.
 */
function isOutside(key: string): boolean {
  return key !== '/' && /^\.\.?(\/|$)/.test(posix.normalize(`./${key}`))
}

/** Returns the ETag and checksum to store for a body that has been read completely. */
export function sumsOf({
  md5,
  checksum,
}: Pick<ObjectBody, 'md5' | 'checksum'>): Pick<ObjectDetails, 'etag' | 'checksum'> {
  return { etag: md5, ...(checksum && { checksum: { ...checksum, isComposite: false } }) }
}

/**
 * Evaluates the request's `If-Match` or `If-None-Match` header, and returns the entry version that
 * the commit must find. Zero means that the object must not exist.
 */
export async function expectedVersion(request: S3Request): Promise<{ version?: number }> {
  const match = headerOf(request, 'if-match')
  const noneMatch = headerOf(request, 'if-none-match')
  if (noneMatch !== undefined) {
    if (noneMatch.trim() !== '*' || match !== undefined) throw new S3Error('NotImplemented')
    return { version: 0 }
  }
  if (match === undefined) return {}
  const { version, details } = await findObject(request)
  if (!matchesEtag(match, `"${details.etag}"`)) {
    throw new S3Error('PreconditionFailed')
  }
  return { version }
}

/**
 * Returns an error handler that reports a commit conflict as PreconditionFailed if the request is
 * conditional. A change between the check and the commit also means that the condition doesn't
 * hold.
 */
export function asPrecondition(request: S3Request): (error: unknown) => never {
  const hasCondition = CONDITIONS.some((name) => headerOf(request, name))
  return (error) => {
    const { code } = toDpsError(error)
    const isUnmet = hasCondition && ['ABORTED', 'ALREADY_EXISTS'].includes(code)
    throw isUnmet ? new S3Error('PreconditionFailed') : error
  }
}

/**
 * Returns the current version of an object.
 * @throws S3Error if the object or its bucket doesn't exist
 */
async function findObject(
  request: S3Request,
  { bucket, key }: ObjectAddress = request,
): Promise<StoredObject> {
  const { buckets, call } = request
  const found = await buckets.object(bucket, key, call.options)
  if (found !== undefined) return found
  await bucketOf({ ...request, bucket })
  throw new S3Error('NoSuchKey')
}

/**
 * Returns the object version that the request specifies, or else the current object, and reports
 * its version ID in the response headers.
 * @param ifMarker the error to throw if the specified version is a delete marker
 * @throws S3Error if the object or version doesn't exist
 */
export async function requestedObject(
  request: S3Request,
  ifMarker?: S3ErrorCode,
): Promise<StoredObject> {
  const named = await versionOf(request, ifMarker)
  if (named !== undefined) return named
  const current = await findObject(request).catch((error) =>
    rethrowWithDeleteMarker(request, error),
  )
  await setVersionHeader(request, current)
  return current
}

/**
 * Implements HeadObject, which responds with the same headers as GetObject without opening the
 * data.
 */
export async function headObject(request: S3Request): Promise<void> {
  partOf(request)
  const range = await begin(request, await requestedObject(request))
  if (range === undefined) return
  request.http.response.setHeader('content-length', range.length)
  request.http.response.end()
}

/** Implements GetObject, which sends an object, one byte range of it, or one of its parts. */
export async function getObject(request: S3Request): Promise<void> {
  partOf(request)
  const { buckets, bucket, key, call } = request
  const version = request.http.query.size > 0 ? await versionOf(request) : undefined
  const options = openOptionsOf(request.http, call)
  if (version !== undefined) {
    await sendObject(request, version, await buckets.versions.open(version, options))
    return
  }
  const opening = buckets.open(bucket, key, options)
  const { object, content, isVersioned } = await opening.catch(async (error) => {
    if (!['NOT_FOUND', 'FAILED_PRECONDITION'].includes(toDpsError(error).code)) throw error
    await bucketOf(request)
    return rethrowWithDeleteMarker(request, new S3Error('NoSuchKey', undefined, { cause: error }))
  })
  await sendObject(request, object, content, isVersioned)
}

/**
 * Sends an opened object, and then closes it.
 * @param namesVersion whether the version ID still has to be added to the response headers
 */
async function sendObject(
  request: S3Request,
  object: StoredObject,
  content: OpenContent,
  namesVersion = false,
): Promise<void> {
  const { http, transfer, call } = request
  try {
    if (namesVersion) await setVersionHeader(request, object)
    const range = await begin(request, object)
    if (range === undefined) return
    http.response.setHeader('content-length', range.length)
    await transfer.sendRange(content, range, new ResponseWriter(http.response, call.memory), call)
    http.response.end()
  } finally {
    content.close()
  }
}

/**
 * Evaluates the conditions of a read and sets the response status and headers. Returns the byte
 * range to send, or undefined if a 304 response has been sent.
 */
async function begin(request: S3Request, object: StoredObject): Promise<ByteRange | undefined> {
  if (request.call.isPublic) await checkPublicRead(request, object)
  const { response, request: asked } = request.http
  const { sizeBytes, details, modifiedMs } = object
  const etag = `"${details.etag}"`
  const unmet = unmetCondition(asked.headers, { etag, modifiedMs })
  if (unmet === 412) throw new S3Error('PreconditionFailed')
  setObjectHeaders(request, object)
  if (unmet === 304) {
    response.statusCode = 304
    response.end()
    return undefined
  }
  const part = partOf(request)
  if (part !== undefined) return beginPart(request, object, part)
  const ranges = rangesOf(asked.headers.range ?? '', sizeBytes)
  if (ranges === 'unsatisfiable') {
    response.setHeader('content-range', `bytes */${sizeBytes}`)
    throw new S3Error('InvalidRange')
  }
  if (ranges?.length !== 1) {
    offerChecksum(request, details.checksum)
    return { offset: 0, length: sizeBytes }
  }
  response.statusCode = 206
  response.setHeader('content-range', contentRange(ranges[0]!, sizeBytes))
  return ranges[0]
}

/**
 * Checks public access again for the object that is about to be sent, because a private object may
 * have replaced the one for which the call was authorised.
 * @throws S3Error if the object is not public, or an anonymous request overrides response headers
 */
async function checkPublicRead(request: S3Request, object: StoredObject): Promise<void> {
  const { buckets, bucket, call, http } = request
  const rights = await buckets.public.rights(bucket, { ...call.options, stale: true })
  if (!rights.mayRead(object)) throw new S3Error('AccessDenied')
  const changesHeaders = [...http.query.keys()].some((name) => name.startsWith('response-'))
  if (changesHeaders && isAnonymous(call.principal)) {
    throw new S3Error('InvalidRequest', 'Only a signed request can override response headers.')
  }
}

/**
 * Parses a `Range` header the way S3 does. Returns undefined in the cases where S3 sends the whole
 * object: multiple ranges, and a suffix range of an empty object.
 */
function rangesOf(header: string, sizeBytes: number): ReturnType<typeof parseRanges> {
  const isOne = /^bytes=\d*-\d*$/.test(header)
  const isEnd = sizeBytes === 0 && /=-0*[1-9]/.test(header)
  return isOne && !isEnd ? parseRanges(header, sizeBytes) : undefined
}

/**
 * Returns the requested part number, if any.
 * @throws S3Error if it is invalid or combined with a `Range` header
 */
function partOf({ http }: S3Request): number | undefined {
  if (!http.query.has('partNumber')) return undefined
  const number = partNumberOf({ http })
  if (http.request.headers.range === undefined) return number
  throw new S3Error(
    'InvalidRequest',
    'Cannot specify both Range header and partNumber query parameter',
  )
}

/**
 * Sets the response headers for one part of a multipart object, and returns that part's byte range.
 */
function beginPart(
  request: S3Request,
  { details, sizeBytes }: StoredObject,
  number: number,
): ByteRange {
  const { response } = request.http
  const parts = partsOf(details)
  const whole = { offset: 0, length: sizeBytes, checksum: details.checksum }
  const part = (parts.length > 0 ? parts : [whole])[number - 1]
  if (part === undefined) throw new S3Error('InvalidPartNumber')
  const range = { offset: part.offset, length: part.length }
  response.statusCode = 206
  if (range.length > 0) response.setHeader('content-range', contentRange(range, sizeBytes))
  if (parts.length > 0) response.setHeader('x-amz-mp-parts-count', parts.length)
  offerChecksum(request, part.checksum)
  return range
}

/**
 * Adds the checksum headers if the client asked for them. SDKs verify the body against the
 * checksum, so it must cover exactly the bytes being sent.
 */
function offerChecksum(request: S3Request, checksum: ObjectDetails['checksum']): void {
  const isWanted = headerOf(request, 'x-amz-checksum-mode')?.toUpperCase() === 'ENABLED'
  if (isWanted) setChecksum(request.http.response, checksum)
}

/**
 * Implements DeleteObject, which deletes the current object or a specific version, subject to the
 * request's conditions.
 */
export async function deleteObject(request: S3Request): Promise<void> {
  const { key, http } = request
  await bucketOf(request)
  if (headerOf(request, 'if-none-match') !== undefined) {
    throw new S3Error('NotImplemented', "DeleteObject doesn't support the header if-none-match.")
  }
  const version = { key, id: http.query.get('versionId') || undefined }
  const expected = await versionToDelete(request, version.id, {
    etag: headerOf(request, 'if-match'),
    size: headerOf(request, IF_SIZE),
    time: headerOf(request, IF_TIME),
  })
  const { id, isMarker } = await removeVersion(request, version, expected).catch(
    asPrecondition(request),
  )
  if (id !== undefined) http.response.setHeader('x-amz-version-id', id)
  if (isMarker) http.response.setHeader('x-amz-delete-marker', 'true')
  sendEmpty(request, 204)
}

/**
 * Checks the conditions of a deletion.
 * @param id the version to delete, or undefined for the current object
 * @returns the entry version that the object must still have when the deletion is committed
 * @throws S3Error if a condition doesn't hold or the object doesn't exist
 */
export async function versionToDelete(
  request: S3Request,
  id: string | undefined,
  { etag, size, time }: Record<'etag' | 'size' | 'time', string | undefined>,
): Promise<{ version?: number }> {
  if ((etag ?? size ?? time) === undefined) return {}
  const { buckets, bucket, key, call } = request
  const versions = id === undefined ? [] : await buckets.versions.of(bucket, key, call.options)
  const object =
    id === undefined ? await findObject(request) : versions.find((each) => each.id === id)?.object
  if (object === undefined) throw new S3Error('NoSuchVersion')
  const { version, sizeBytes, modifiedMs, details } = object
  const isMet =
    (etag === undefined || etag === details.etag || matchesEtag(etag, `"${details.etag}"`)) &&
    (size === undefined || Number(size) === sizeBytes) &&
    (time === undefined || Math.floor(Date.parse(time) / 1000) === Math.floor(modifiedMs / 1000))
  if (!isMet) throw new S3Error('PreconditionFailed')
  return { version }
}

/**
 * Parses the `x-amz-copy-source` header into a bucket, a key and an optional version ID.
 * @throws S3Error if it is malformed
 */
export function copySourceOf(
  request: Pick<S3Request, 'http'>,
): ObjectAddress & { versionId?: string } {
  const source = headerOf(request, 'x-amz-copy-source') ?? ''
  const invalid = (what: string) =>
    invalidArgument('x-amz-copy-source', source, `Invalid copy source ${what}`)
  const [path = '', search] = source.split('?', 2)
  const [, versionId] = /^versionId=([^&]+)$/.exec(search ?? '') ?? []
  if (search !== undefined && versionId === undefined) throw invalid('query')
  checkVersionId(versionId ?? '')
  let decoded: string
  try {
    decoded = decodeURIComponent(path)
  } catch {
    throw invalid('encoding')
  }
  const [, bucket = '', key = ''] = /^\/?([^/]*)\/?(.*)$/s.exec(decoded) ?? []
  if (!BUCKET_NAME.test(bucket)) throw invalid('bucket name')
  if (isOutside(key)) throw invalid('object key')
  return { bucket, key, ...(versionId && { versionId }) }
}

/**
 * Implements CopyObject. The copy keeps the source's metadata and tags unless the request replaces
 * them, but never inherits its lock or ACL.
 */
export async function copyObject(request: S3Request): Promise<void> {
  const { buckets, bucket, key, call } = request
  checkKey(key)
  const from = copySourceOf(request)
  checksumNamed(headerOf(request, 'x-amz-checksum-algorithm'))
  const given = headersIn(request)
  await bucketOf(request)
  const { source, earlier } = await findSource(request, from)
  const replaces = directive(request, 'metadata')
  const replacesTags = directive(request, 'tagging')
  const isSame = from.versionId === undefined && from.bucket === bucket && from.key === key
  const changesMore = CHANGING.some((name) => headerOf(request, name) !== undefined)
  if (isSame && !replaces && !replacesTags && !changesMore) {
    throw new S3Error(
      'InvalidRequest',
      "This copy request is illegal because it is trying to copy an object to itself without changing the object's metadata, storage class, website redirect location or encryption attributes.",
    )
  }
  const open = () =>
    earlier === undefined
      ? buckets.open(from.bucket, from.key, call.options).then(({ content }) => content)
      : buckets.versions.open(earlier, call.options)
  const details = {
    ...source.details,
    storageClass: storageClassIn(request),
    lock: undefined,
    ...(await lockOfNew(request)),
    ...(await checksumOfCopy(request, source, open)),
    ...(replaces ? given : { headers: copiedHeaders(source.details.headers, given.headers) }),
    ...(replacesTags && { tags: tagsOfHeader(headerOf(request, 'x-amz-tagging') ?? '') }),
    ...(await aclOfObject(request)),
  }
  const options = { ...(await expectedVersion(request)), ...call.options, details }
  const { version } = source
  const to = { bucket, key }
  const copying =
    earlier === undefined
      ? buckets.copy({ ...from, version }, to, options)
      : buckets.copyVersion(earlier, to, options)
  const copied = await copying.catch(asPrecondition(request))
  await setCreatedVersionHeader(request, copied)
  const { etag, checksum } = details
  sendXml(request, 'CopyObjectResult', {
    LastModified: new Date(request.clock.now()).toISOString(),
    ETag: `"${etag}"`,
    ...checksumFields(checksum),
  })
}

/**
 * Returns the stored headers for a copy. The website redirect is taken from the request and never
 * inherited from the source.
 */
function copiedHeaders(
  source: ObjectDetails['headers'],
  given: ObjectDetails['headers'],
): ObjectDetails['headers'] {
  const kept = [...source].filter(([name]) => name !== REDIRECT)
  return new Map([...kept, ...[...given].filter(([name]) => name === REDIRECT)])
}

/**
 * Computes a new checksum for a copy if the request asks for a checksum that the source doesn't
 * have. This reads the data once. Otherwise returns an empty object, so that the copy keeps the
 * source's checksum.
 * @param open opens the source, which must not have changed since it was looked up
 */
async function checksumOfCopy(
  request: S3Request,
  { fileId, details }: StoredObject,
  open: () => Promise<OpenContent>,
): Promise<Pick<ObjectDetails, 'checksum'>> {
  const algorithm = checksumNamed(headerOf(request, 'x-amz-checksum-algorithm'))
  const { checksum } = details
  if (algorithm === undefined) return {}
  if (checksum?.algorithm === algorithm && !checksum.isComposite) return {}
  const content = await open()
  try {
    if (!Buffer.from(content.cid.bytes).equals(fileId)) throw new S3Error('PreconditionFailed')
    const sum = await checksumOf(algorithm)
    for await (const piece of content.stream(request.call.options)) sum.update(piece)
    return { checksum: { algorithm, value: sum.end(), isComposite: false } }
  } finally {
    content.close()
  }
}

/**
 * Checks whether the request replaces the copy's metadata or tags instead of taking them from the
 * source.
 */
function directive(request: S3Request, subject: 'metadata' | 'tagging'): boolean {
  const header = `x-amz-${subject}-directive`
  const value = headerOf(request, header)?.toUpperCase() ?? 'COPY'
  if (value === 'COPY' || value === 'REPLACE') return value === 'REPLACE'
  throw invalidArgument(header, value, `Unknown ${subject} directive.`)
}

/**
 * Looks up the source of a copy, and reports its version ID in the response headers.
 * @returns the source, which is also returned as `earlier` if it is not the current version
 * @throws S3Error if the source doesn't exist or doesn't meet the request's conditions
 */
export async function findSource(
  request: S3Request,
  from: ReturnType<typeof copySourceOf>,
): Promise<{ source: StoredObject; earlier: StoredObject | undefined }> {
  const earlier = await earlierVersion(request, from)
  const source = earlier ?? (await findObject(request, from))
  checkSource(request, source)
  if (from.versionId === undefined) {
    await setVersionHeader(
      { ...request, bucket: from.bucket },
      source,
      'x-amz-copy-source-version-id',
    )
  }
  return { source, earlier }
}

/**
 * Evaluates the request's `x-amz-copy-source-if-*` conditions against the source.
 * @throws S3Error PreconditionFailed if one of them doesn't hold
 */
function checkSource(request: S3Request, { details, modifiedMs }: StoredObject): void {
  const names = ['if-match', 'if-none-match', 'if-modified-since', 'if-unmodified-since']
  const conditions = names.flatMap((name) => {
    const value = headerOf(request, `x-amz-copy-source-${name}`)
    return value === undefined ? [] : [[name, value]]
  })
  const etag = `"${details.etag}"`
  const unmet = unmetCondition(Object.fromEntries(conditions), { etag, modifiedMs })
  if (unmet !== undefined) throw new S3Error('PreconditionFailed')
}
