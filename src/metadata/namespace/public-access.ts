/**
 * The rights that anybody has in a bucket of S3. They are records of their own, and not attributes of the bucket's folder,
 * because every writer can set those. They end when the folder is renamed or removed.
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
} from '../machine/index.js'

/** The actions of S3's policies that can be granted. The state has their positions, so add new ones at the end. */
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

/** A policy of 20 KiB, which is the limit of AWS, can name about 1,000 resources. */
export const GRANTS_MAX = 4096

/**
 * Whether a grant allows an action for a key, or for the prefix of a listing. A longer prefix lists only a part of the same
 * keys, so it is allowed too: `mc anonymous set` names only the shortest one.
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

/** The keys or prefixes for which an action is granted. A `*` at the end matches any rest. */
export function patternsOf(grants: readonly PublicGrant[], wanted: PublicAction): string[] {
  return grants.filter(({ action }) => action === wanted).map(({ pattern }) => pattern)
}

/** @param name of the bucket's entry in the root: `s3://photos` or `photos` */
export function publicAccessKey(name: string): KeyText {
  return keyOf(PREFIX.publicAccess, name)
}

/** The rights that anybody has in a bucket. @param name the name of the bucket's entry in the root */
export function publicAccessOf(state: Getter, name: string): PublicAccess {
  return state.get(publicAccessKey(name))?.record(PUBLIC_ACCESS) ?? NO_PUBLIC_ACCESS
}

/** All buckets with a policy or a public ACL, by the names of their entries. */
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
