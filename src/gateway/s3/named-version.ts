/** Looks up the object version that a request specifies with `versionId`. */

import type { ObjectVersion, StoredObject } from '../../drive/index.js'
import { bucketOf } from './bucket-operations.js'
import { invalidArgument, S3Error, type S3ErrorCode } from './errors.js'
import type { S3Request } from './request.js'

/**
 * Validates the format of a version ID.
 * @throws S3Error if it contains anything other than letters and digits
 */
export function checkVersionId(id: string): void {
  if (/[^0-9a-z]/i.test(id)) throw invalidArgument('versionId', id, 'Invalid version id specified')
}

/**
 * Returns the object version that the request specifies, or else the latest version, and sets
 * `x-amz-version-id` on the response.
 * @param ifMarker the error to throw if the specified version is a delete marker
 */
export async function requestedVersion(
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

/**
 * Returns the object version that the request specifies, or undefined if it has no `versionId`.
 * @throws S3Error if that version doesn't exist or is a delete marker
 */
export async function versionOf(
  request: S3Request,
  ifMarker?: S3ErrorCode,
): Promise<StoredObject | undefined> {
  if (!request.http.query.get('versionId')) return undefined
  return (await requestedVersion(request, ifMarker)).object
}
