/** The canned ACLs `private` and `public-read`, as a request asks for them. `unsupported.ts` refuses all others. */

import type { ObjectDetails } from '../../drive/index.js'
import { seesEverything } from '../access/principal.js'
import { S3Error } from './errors.js'
import { headerOf, type S3Request } from './request.js'

export const PUBLIC_READ = 'public-read'

/** Whether the key may write to all buckets, and belongs to no user. Only the owner of a node can create such a key. */
export function isAdmin({ call: { principal } }: S3Request): boolean {
  return principal.user === undefined && seesEverything(principal) && principal.verbs.has('write')
}

/** @throws S3Error */
export function checkAdmin(request: S3Request, what: string, instead = ''): void {
  if (isAdmin(request)) return
  throw new S3Error('AccessDenied', `Only a key for all buckets can ${what}.${instead}`)
}

export function wantsPublicRead(request: S3Request): boolean {
  return headerOf(request, 'x-amz-acl') === PUBLIC_READ
}

/**
 * The ACL that an object is to have. Apps send `public-read` with each upload. So it is accepted from any writer where the
 * policy makes the object public anyway. It isn't stored then, and ends with the policy.
 *
 * @throws S3Error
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
