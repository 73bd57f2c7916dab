/** S3 operations and helpers for object versioning. */

import type { ObjectVersion, StoredObject } from '../../drive/index.js'
import { textOf, type XmlFields } from '../http/xml.js'
import { bucketOf, ownerOf } from './bucket-operations.js'
import { listedChecksum } from './checksums.js'
import { S3Error } from './errors.js'
import { encoderOf, maxOf } from './list-operations.js'
import { unlock } from './lock-operations.js'
import { readXml, type S3Request, sendEmpty, sendXml } from './request.js'
import { storageClassOf } from './storage-classes.js'

/**
 * Implements GetBucketVersioning. The response has no status if versioning has never been
 * configured.
 */
export async function getBucketVersioning(request: S3Request): Promise<void> {
  const { buckets, bucket, call } = request
  await bucketOf(request)
  const Status = await buckets.versions.status(bucket, call.options)
  sendXml(request, 'VersioningConfiguration', Status === undefined ? {} : { Status })
}

/** Implements PutBucketVersioning. Versioning can't be suspended on a bucket with Object Lock. */
export async function putBucketVersioning(request: S3Request): Promise<void> {
  const { buckets, bucket, call } = request
  const wanted = await readXml(request, 'VersioningConfiguration')
  await bucketOf(request)
  const status = textOf(wanted ?? {}, 'Status')
  if (status !== 'Enabled' && status !== 'Suspended') throw new S3Error('MalformedXML')
  if (textOf(wanted!, 'MfaDelete') === 'Enabled') {
    throw new S3Error('NotImplemented', 'MFA Delete is not supported.')
  }
  const isLocked = (await buckets.locks.ofBucket(bucket, call.options)) !== undefined
  if (isLocked && status === 'Suspended') {
    throw new S3Error(
      'InvalidBucketState',
      'An Object Lock configuration is present on this bucket, so the versioning state cannot be changed.',
    )
  }
  await buckets.versions.setStatus(bucket, status, call.options)
  sendEmpty(request, 200)
}

/** Implements ListObjectVersions, which returns one page of object versions and delete markers. */
export async function listObjectVersions(request: S3Request): Promise<void> {
  const { buckets, bucket, call, http } = request
  const { query } = http
  const [prefix = '', delimiter = '', key = '', id = ''] = [
    'prefix',
    'delimiter',
    'key-marker',
    'version-id-marker',
  ].map((name) => query.get(name) ?? '')
  if (query.get('max-keys')?.startsWith('-'))
    throw new S3Error('InvalidArgument', 'max-keys cannot be negative')
  const limit = maxOf(query.get('max-keys'))
  const encode = encoderOf(query)
  if (id !== '' && key === '') {
    throw new S3Error(
      'InvalidArgument',
      'A version-id marker cannot be specified without a key marker.',
    )
  }
  await bucketOf(request)
  const list = { prefix, delimiter, after: { key, id }, limit }
  const { items, isTruncated } = await buckets.versions.list(bucket, list, call.options)
  const versions = items.filter((item) => 'id' in item)
  const last = items.at(-1)
  const Owner = ownerOf(request)
  sendXml(request, 'ListVersionsResult', {
    Name: bucket,
    Prefix: encode(prefix),
    ...(delimiter !== '' && { Delimiter: encode(delimiter) }),
    KeyMarker: encode(key),
    VersionIdMarker: id,
    MaxKeys: limit,
    ...(query.has('encoding-type') && { EncodingType: 'url' }),
    IsTruncated: isTruncated,
    ...(isTruncated && last !== undefined && markersOf(last, encode)),
    Version: versions.filter(({ object }) => object !== undefined).map(describeWith(encode, Owner)),
    DeleteMarker: versions
      .filter(({ object }) => object === undefined)
      .map((version) => headOf(version, encode, Owner)),
    CommonPrefixes: items.flatMap((item) =>
      'prefix' in item ? [{ Prefix: encode(item.prefix) }] : [],
    ),
  })
}

function markersOf(last: ObjectVersion | { prefix: string }, encode: (text: string) => string) {
  if ('prefix' in last) return { NextKeyMarker: encode(last.prefix) }
  return { NextKeyMarker: encode(last.key), NextVersionIdMarker: last.id }
}

function headOf(
  { key, id, isLatest, modifiedMs }: ObjectVersion,
  encode: (text: string) => string,
  Owner: XmlFields,
) {
  return {
    Key: encode(key),
    VersionId: id,
    IsLatest: isLatest,
    LastModified: new Date(modifiedMs).toISOString(),
    Owner,
  }
}

function describeWith(encode: (text: string) => string, Owner: XmlFields) {
  return (version: ObjectVersion): XmlFields => ({
    ...headOf(version, encode, Owner),
    ETag: `"${version.object?.details.etag}"`,
    ...listedChecksum(version.object?.details.checksum),
    Size: version.object?.sizeBytes,
    StorageClass: storageClassOf(version.object!.details),
  })
}

/**
 * Reports the version ID of the current object in a response header, if the bucket is versioned.
 */
export async function setVersionHeader(
  request: S3Request,
  { key, version }: Pick<StoredObject, 'key' | 'version'>,
  header = 'x-amz-version-id',
): Promise<void> {
  const { query, response } = request.http
  if (query.get('versionId')) return
  const latest = await latestVersion(request, key)
  if (latest?.object?.version === version) response.setHeader(header, latest.id)
}

/**
 * Adds the delete marker headers to the response of a failed read if the key's latest version is a
 * delete marker. It always rethrows `error`.
 */
export async function rethrowWithDeleteMarker(request: S3Request, error: unknown): Promise<never> {
  const isMissing = error instanceof S3Error && error.s3Code === 'NoSuchKey'
  const latest = isMissing ? await latestVersion(request, request.key) : undefined
  if (latest !== undefined && latest.object === undefined) {
    request.http.response.setHeader('x-amz-delete-marker', 'true')
    request.http.response.setHeader('x-amz-version-id', latest.id)
  }
  throw error
}

/**
 * Returns the latest version of a key, or undefined if the bucket is unversioned or the caller may
 * not see versions. A stale read is sufficient, because the caller has just read the key on this
 * node.
 */
async function latestVersion(
  { buckets, bucket, call }: S3Request,
  key: string,
): Promise<ObjectVersion | undefined> {
  const options = { ...call.options, stale: true }
  if (call.isPublic || !(await buckets.versions.status(bucket, options))) return undefined
  const [latest] = await buckets.versions.of(bucket, key, { ...options, limit: 1 })
  return latest
}

/**
 * Returns the source of a copy if it is a noncurrent version, and undefined otherwise.
 * @throws S3Error if the specified version doesn't exist or is a delete marker
 */
export async function earlierVersion(
  request: S3Request,
  { bucket, key, versionId }: { bucket: string; key: string; versionId?: string },
): Promise<StoredObject | undefined> {
  const { buckets, call, http } = request
  if (versionId === undefined) return undefined
  await bucketOf({ ...request, bucket })
  const versions = await buckets.versions.of(bucket, key, call.options)
  const found = versions.find(({ id }) => id === versionId)
  if (found === undefined) throw new S3Error('NoSuchVersion')
  if (found.object === undefined) {
    throw new S3Error('InvalidRequest', 'The source of a copy request may not be a delete marker.')
  }
  http.response.setHeader('x-amz-copy-source-version-id', versionId)
  return found.past === undefined ? undefined : found.object
}

/** Reports the ID of the version that the request created, if versioning is enabled. */
export async function setCreatedVersionHeader(
  { buckets, bucket, call, http }: S3Request,
  id: number | undefined,
): Promise<void> {
  if (id === undefined || call.isPublic) return
  const status = await buckets.versions.status(bucket, { ...call.options, stale: true })
  if (status !== 'Enabled') return
  http.response.setHeader('x-amz-version-id', id)
}

/**
 * Deletes a specific version, or the current object if `id` is undefined. The caller must call
 * `bucketOf` first.
 * @returns the version ID to report, and whether it refers to a delete marker
 */
export async function removeVersion(
  request: S3Request,
  { key, id }: { key: string; id: string | undefined },
  expected: { version?: number } = {},
): Promise<{ id?: string; isMarker: boolean }> {
  const { buckets, bucket, call } = request
  const status = await buckets.versions.status(bucket, { stale: true })
  if (id !== undefined && (status !== undefined || id !== 'null')) {
    const versions = await buckets.versions.of(bucket, key, call.options)
    const named = versions.find((version) => version.id === id)
    if (named !== undefined) await unlock(request, named)
    const removed = await buckets.versions.remove(bucket, { key, id }, call.options)
    return { id, isMarker: removed !== undefined && removed.object === undefined }
  }
  const removal = await buckets.delete(bucket, key, { ...expected, ...call.options })
  if (status === undefined || call.isPublic) return { isMarker: false }
  if (status === 'Suspended') return { id: 'null', isMarker: true }
  if (removal !== undefined) return { id: String(removal), isMarker: true }
  const marker = await buckets.versions.addMarker(bucket, key, call.options)
  return marker === undefined ? { isMarker: false } : { id: marker, isMarker: true }
}
