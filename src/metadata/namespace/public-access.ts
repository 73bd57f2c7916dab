/**
 * The permissions that anonymous clients have in an S3 bucket. They are stored as separate records
 * instead of attributes of the bucket's folder, because any writer can set attributes. They are
 * revoked when the folder is renamed or removed.
 */

import type { AbortOptions } from '../../base/index.js'
import * as wire from '../../wire/state/messages.js'
import type { PublicAccess, PublicAction, PublicGrant } from '../../wire/state/types.js'
import {
  type Getter,
  type KeyText,
  keyOf,
  PREFIX,
  rangeOf,
  recordCodec,
  textOfKey,
  type View,
} from '../state-machine/index.js'

/**
 * The S3 policy actions that can be granted. The state refers to them by their index in this array,
 * so new actions must be appended.
 */
export const PUBLIC_ACTIONS = [
  'GetObject',
  'PutObject',
  'DeleteObject',
  'AbortMultipartUpload',
  'ListMultipartUploadParts',
  'ListBucket',
  'ListBucketMultipartUploads',
  'GetBucketLocation',
] as const

export const NO_PUBLIC_ACCESS: PublicAccess = {
  policy: { text: '', grants: [] },
  hasPublicAcl: false,
  objectAclsSince: 0,
  issuers: [],
}

/**
 * Maximum number of grants in a bucket policy. A policy of 20 KiB, the AWS limit, can list about
 * 1,000 resources.
 */
export const GRANTS_MAX = 4096

/**
 * Checks whether any grant allows an action on a key or, for listings, on a prefix. Listing a
 * longer prefix than the granted one is allowed too, because it returns a subset of the same keys,
 * and `mc anonymous set` grants only the shortest prefix.
 */
export function isGranted(
  grants: readonly PublicGrant[],
  wanted: PublicAction,
  key: string,
): boolean {
  return grants.some(({ action, pattern }) => {
    if (action !== wanted) return false
    if (pattern.endsWith('*')) return key.startsWith(pattern.slice(0, -1))
    return action === 'ListBucket' ? key.startsWith(pattern) : key === pattern
  })
}

/** Returns the key patterns for which an action is granted. A trailing `*` matches any suffix. */
export function patternsOf(grants: readonly PublicGrant[], wanted: PublicAction): string[] {
  return grants.filter(({ action }) => action === wanted).map(({ pattern }) => pattern)
}

/**
 * Returns the state key of a bucket's public access settings.
 * @param name the name of the bucket's entry in the root directory: `s3://photos` or `photos`
 */
export function publicAccessKey(name: string): KeyText {
  return keyOf(PREFIX.publicAccess, name)
}

/**
 * Returns a bucket's public access settings, or `NO_PUBLIC_ACCESS` if it has none.
 * @param name the name of the bucket's entry in the root directory
 */
export function publicAccessOf(state: Getter, name: string): PublicAccess {
  return state.get(publicAccessKey(name))?.record(PUBLIC_ACCESS) ?? NO_PUBLIC_ACCESS
}

/** Returns the settings of all buckets that have a policy or a public ACL, keyed by entry name. */
export async function listPublicAccess(
  view: View,
  options: AbortOptions = {},
): Promise<Map<string, PublicAccess>> {
  const found = new Map<string, PublicAccess>()
  for await (const rows of view.range(rangeOf(PREFIX.publicAccess), options)) {
    for (const [key, value] of rows) {
      found.set(textOfKey(key).slice(PREFIX.publicAccess.length), PUBLIC_ACCESS.decode(value))
    }
  }
  return found
}

export const PUBLIC_ACCESS = recordCodec('public access', wire.PublicAccess)
