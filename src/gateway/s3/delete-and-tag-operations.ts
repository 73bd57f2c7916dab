/** S3 operations for bulk deletion, object tags and object attributes. */
import { setMaxListeners } from 'node:events'
import { toDpsError } from '../../base/index.js'
import { pathOfObject } from '../../drive/index.js'
import { patternsOf } from '../../metadata/index.js'
import { isAnonymous } from '../access/principal.js'
import { elementsOf, textOf, type XmlElement, type XmlFields } from '../http/xml.js'
import { bucketOf } from './bucket-operations.js'
import { checksumFields } from './checksums.js'
import { S3Error, s3CodeOf } from './errors.js'
import { maxOf } from './list-operations.js'
import { checkVersionId, requestedVersion } from './named-version.js'
import { requestedObject, versionToDelete } from './object-operations.js'
import { type ObjectPart, partsOf } from './object-parts.js'
import { headerOf, PARTS_MAX, readXml, type S3Request, sendEmpty, sendXml } from './request.js'
import { storageClassOf } from './storage-classes.js'
import { taggingOf, tagsOfTagging } from './tags.js'
import { removeVersion } from './version-operations.js'

const KEYS_MAX = 1000
/** Maximum number of objects that are deleted concurrently. */
const AT_ONCE = 32
const OBJECT_FIELDS = ['Key', 'VersionId', 'ETag', 'Size', 'LastModifiedTime']

/**
 * Implements DeleteObjects, which deletes up to 1,000 objects and reports the result for each one.
 */
export async function deleteObjects(request: S3Request): Promise<void> {
  const { buckets, call, bucket, publicCalls } = request
  if (isAnonymous(call.principal)) {
    // Reject the request before reading its body. Otherwise anyone could make any node parse large
    // bodies.
    const { grants } = (await buckets.public.rights(bucket, call.options)).access.policy
    if (patternsOf(grants, 'DeleteObject').length === 0) throw new S3Error('AccessDenied')
  }
  const body = await readXml(request, 'Delete')
  const objects = elementsOf(body ?? {}, 'Object')
  if (body === undefined || objects.length > KEYS_MAX) throw new S3Error('MalformedXML')
  const named = objects.map((object) => textOf(object, 'Key') ?? '')
  const hasOnlyKeys = objects.every((object) => Object.keys(object).join() === 'Key')
  await publicCalls.authorise(request, {
    action: hasOnlyKeys ? 'DeleteObject' : undefined,
    keys: named,
    paths: named.map((key) => pathOfObject(bucket, key)),
  })
  await bucketOf(request)
  // Every deletion adds a listener to the signal.
  setMaxListeners(0, call.options.signal)
  const results: XmlFields[] = []
  // Versions of the same key are deleted sequentially, because each deletion can change which
  // version is the latest.
  const byKey = new Map<string, XmlElement[]>()
  for (const object of objects) {
    const key = textOf(object, 'Key') ?? ''
    byKey.set(key, [...(byKey.get(key) ?? []), object])
  }
  const deleteAll = async (versions: readonly XmlElement[]) => {
    const deleted: XmlFields[] = []
    for (const version of versions) deleted.push(await deleteOne(request, version))
    return deleted
  }
  const isFolder = ([key]: [string, unknown]) => key.endsWith('/')
  const keys = [...byKey].filter((each) => !isFolder(each)).map(([, versions]) => versions)
  for (let at = 0; at < keys.length; at += AT_ONCE) {
    const some = keys.slice(at, at + AT_ONCE)
    results.push(...(await Promise.all(some.map(deleteAll))).flat())
  }
  // A folder can only be deleted after everything in it.
  const folders = [...byKey].filter(isFolder).sort(([a], [b]) => b.length - a.length)
  for (const [, versions] of folders) results.push(...(await deleteAll(versions)))
  const isQuiet = textOf(body, 'Quiet') === 'true'
  sendXml(request, 'DeleteResult', {
    Deleted: isQuiet ? [] : results.filter(({ Code }) => Code === undefined),
    Error: results.filter(({ Code }) => Code !== undefined),
  })
}

/**
 * Deletes one object, and returns its element for the response, which describes either the deletion
 * or the error.
 */
async function deleteOne(request: S3Request, object: XmlElement) {
  const Key = textOf(object, 'Key') ?? ''
  const id = textOf(object, 'VersionId')
  const named = { Key, ...(id !== undefined && { VersionId: id }) }
  try {
    const unknown = Object.keys(object).find((name) => !OBJECT_FIELDS.includes(name))
    if (unknown !== undefined) {
      throw new S3Error('NotImplemented', `DeleteObjects does not support ${unknown}.`)
    }
    if (Key === '') throw new S3Error('MalformedXML')
    checkVersionId(id ?? '')
    const expected = await versionToDelete({ ...request, key: Key }, id, {
      etag: textOf(object, 'ETag'),
      size: textOf(object, 'Size'),
      time: textOf(object, 'LastModifiedTime'),
    })
    const removed = await removeVersion(request, { key: Key, id }, expected)
    return {
      ...named,
      ...(removed.id !== undefined && { DeleteMarker: removed.isMarker }),
      ...(removed.isMarker && { DeleteMarkerVersionId: removed.id }),
    }
  } catch (thrown) {
    const error = toDpsError(thrown)
    return { ...named, Code: s3CodeOf(error), Message: error.message }
  }
}

/** Implements GetObjectTagging, which returns the tags of an object or one of its versions. */
export async function getObjectTagging(request: S3Request): Promise<void> {
  const { details } = await requestedObject(request)
  sendXml(request, 'Tagging', taggingOf(details.tags))
}

/** Implements PutObjectTagging, which replaces all tags of an object or one of its versions. */
export async function putObjectTagging(request: S3Request): Promise<void> {
  await setTags(request, tagsOfTagging(await readXml(request, 'Tagging')))
  sendEmpty(request, 200)
}

/** Implements DeleteObjectTagging, which removes all tags from an object or one of its versions. */
export async function deleteObjectTagging(request: S3Request): Promise<void> {
  await setTags(request, new Map())
  sendEmpty(request, 204)
}

async function setTags(request: S3Request, tags: ReadonlyMap<string, string>): Promise<void> {
  const { buckets, bucket, key, call } = request
  const named = request.http.query.get('versionId')
  const version = named
    ? await requestedVersion(request)
    : { key, object: await requestedObject(request) }
  const details = { ...version.object.details, tags }
  await buckets.locks.setDetails(bucket, version, details, call.options)
}

const ATTRIBUTES = ['ETag', 'Checksum', 'ObjectParts', 'StorageClass', 'ObjectSize']

/**
 * Implements GetObjectAttributes, which returns the attributes listed in `x-amz-object-attributes`.
 */
export async function getObjectAttributes(request: S3Request): Promise<void> {
  await bucketOf(request)
  const names = headerOf(request, 'x-amz-object-attributes')
  if (!names) {
    throw new S3Error(
      'InvalidRequest',
      'The x-amz-object-attributes header specifying the attributes to be retrieved is either missing or empty',
    )
  }
  const wanted = names.split(',').map((name) => name.trim())
  if (wanted.some((name) => !ATTRIBUTES.includes(name))) {
    throw new S3Error('InvalidArgument', 'Invalid attribute name specified.')
  }
  const { details, sizeBytes, modifiedMs } = await requestedObject(request, 'NoSuchKey')
  const { checksum } = details
  const fields: XmlFields = {
    ETag: details.etag,
    Checksum: checksum && checksumFields(checksum),
    ObjectParts: pageOfParts(request, partsOf(details)),
    StorageClass: storageClassOf(details),
    ObjectSize: sizeBytes,
  }
  request.http.response.setHeader('last-modified', new Date(modifiedMs).toUTCString())
  const shown = Object.entries(fields).filter(([name]) => wanted.includes(name))
  sendXml(request, 'GetObjectAttributesResponse', Object.fromEntries(shown))
}

/**
 * Returns the requested page of an object's parts, or undefined if the object was not created by a
 * multipart upload.
 */
function pageOfParts(request: S3Request, parts: readonly ObjectPart[]): XmlFields | undefined {
  if (parts.length === 0) return undefined
  const limit = maxOf(headerOf(request, 'x-amz-max-parts') ?? null)
  const after = maxOf(headerOf(request, 'x-amz-part-number-marker') || '0', PARTS_MAX)
  const shown = parts.slice(after, after + limit)
  return {
    PartsCount: parts.length,
    PartNumberMarker: after,
    NextPartNumberMarker: shown.at(-1)?.number ?? after,
    MaxParts: limit,
    IsTruncated: after + limit < parts.length,
    Part: shown.map(({ number, length, checksum }) => ({
      PartNumber: number,
      Size: length,
      ...checksumFields(checksum),
      ChecksumType: undefined,
    })),
  }
}
