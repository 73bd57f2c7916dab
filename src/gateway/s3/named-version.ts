/** Finds the version of an object that a request names. */

import type { ObjectVersion, StoredObject } from '../../drive/index.js'
import { bucketOf } from './bucket-operations.js'
import { invalidArgument, S3Error, type S3ErrorCode } from './errors.js'
import type { S3Request } from './request.js'

/** @throws S3Error if the id has characters that no id has */
export function checkVersionId(id: string): void {
  if (/[^0-9a-z]/i.test(id)) throw invalidArgument('versionId', id, 'Invalid version id specified')
}

/**
 * The version that the request names, or the latest one.
 * @param ifMarker the error if the named version is a delete marker
 */
export async function namedVersion(
  request: S3Request,
  ifMarker: S3ErrorCode = 'MethodNotAllowed',
): Promise<ObjectVersion & { object: StoredObject }> {
  const { buckets, bucket, key, call, http } = request
  const id = http.query.get('versionId') || null
  await bucketOf(request)
  const versions = await buckets.versions.of(bucket, key, call.options)
  const found = id === null ? versions[0] : versions.find((version) => version.id === id)
  const { response } = http
  if (found === undefined) throw new S3Error(id === null ? 'NoSuchKey' : 'NoSuchVersion')
  response.setHeader('x-amz-version-id', found.id)
  const { object } = found
  if (object !== undefined) return { ...found, object }
  response.setHeader('x-amz-delete-marker', 'true')
  throw new S3Error(id === null ? 'NoSuchKey' : ifMarker)
}

/** The version that the request names. Undefined if it names none. @throws S3Error */
export async function versionOf(
  request: S3Request,
  ifMarker?: S3ErrorCode,
): Promise<StoredObject | undefined> {
  if (!request.http.query.get('versionId')) return undefined
  return (await namedVersion(request, ifMarker)).object
}
