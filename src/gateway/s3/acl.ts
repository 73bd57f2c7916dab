/**
 * Handles requests for the canned ACLs `private` and `public-read`. All others are rejected in
 * `unsupported.ts`.
 */

import type { ObjectDetails } from '../../drive/index.js'
import { seesEverything } from '../access/principal.js'
import { S3Error } from './errors.js'
import { headerOf, type S3Request } from './request.js'

export const PUBLIC_READ = 'public-read'

/**
 * Checks whether the request uses an admin key, meaning an access key that can write to all buckets
 * and doesn't belong to a user. Only the owner of a node can create admin keys.
 */
export function isAdmin({ call: { principal } }: S3Request): boolean {
  return principal.user === undefined && seesEverything(principal) && principal.verbs.has('write')
}

/**
 * Requires an admin key (see {@link isAdmin}). In the error message, `what` names the action and
 * `instead` suggests an alternative.
 * @throws S3Error AccessDenied for any other key
 */
export function checkAdmin(request: S3Request, what: string, instead = ''): void {
  if (isAdmin(request)) return
  throw new S3Error('AccessDenied', `Only a key with access to all buckets can ${what}.${instead}`)
}

/** Checks whether the request asks for the canned ACL `public-read`. */
export function wantsPublicRead(request: S3Request): boolean {
  return headerOf(request, 'x-amz-acl') === PUBLIC_READ
}

/**
 * Returns the ACL to store with an object. Some apps send `public-read` with every upload, so it is
 * accepted from any writer if the bucket policy makes the object public anyway. In that case the
 * ACL is not stored, and the object stops being public when the policy is removed.
 *
 * @throws S3Error if the access key is not allowed to make the object public
 */
export async function aclOfObject(
  request: S3Request,
  isPublic = wantsPublicRead(request),
): Promise<Pick<ObjectDetails, 'publicMark'>> {
  const { buckets, bucket, key, call } = request
  if (!isPublic) return { publicMark: undefined }
  if (!isAdmin(request)) {
    const rights = await buckets.public.rights(bucket, call.options)
    if (rights.allows('GetObject', key)) return { publicMark: undefined }
  }
  const instead = ' Other keys may send public-read where a bucket policy allows s3:GetObject.'
  checkAdmin(request, 'make an object public', instead)
  call.subject = PUBLIC_READ
  return { publicMark: await buckets.public.markFor(bucket, key, call.options) }
}
