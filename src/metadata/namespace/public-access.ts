/**
 * The rights that anybody has in a bucket of S3. They are records of their own, and not attributes of the bucket's folder,
 * because every writer can set those. They end when the folder is renamed or removed.
 */
import type { AbortOptions } from '../../base/index.js'
import {
  checkLayout,
  type Getter,
  type KeyText,
  keyOf,
  type PackedReader,
  type PackedWriter,
  PREFIX,
  type RecordCodec,
  rangeOf,
  readRecord,
  textBytesMax,
  textOfKey,
  unreadable,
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

export type PublicAction = (typeof PUBLIC_ACTIONS)[number]

export interface PublicGrant {
  action: PublicAction
  /** A key, or the beginning of keys and a `*`. For a listing, it is compared with the prefix that the caller asks for. */
  pattern: string
}

export interface BucketPolicy {
  /** The document as it was sent. Empty: there is no policy. */
  text: string
  grants: readonly PublicGrant[]
}

export interface PublicAccess {
  policy: BucketPolicy
  /** Whether the bucket has the ACL `public-read`, which lets anybody list its keys. */
  hasPublicAcl: boolean
  /** The log index since which objects can have the ACL `public-read`. 0: none has it. */
  objectAclsSince: number
  /** The peer ids of the nodes through which rights were granted since the bucket was last private. */
  issuers: readonly string[]
}

export const NO_PUBLIC_ACCESS: PublicAccess = {
  policy: { text: '', grants: [] },
  hasPublicAcl: false,
  objectAclsSince: 0,
  issuers: [],
}

/** A policy of 20 KiB, which is the limit of AWS, can name about 1,000 resources. */
export const GRANTS_MAX = 4096
const LAYOUT = 1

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

export function patternsOf(grants: readonly PublicGrant[], wanted: PublicAction): string[] {
  return grants.filter(({ action }) => action === wanted).map(({ pattern }) => pattern)
}

/** @param name of the bucket's entry in the root: `s3://photos` or `photos` */
export function publicAccessKey(name: string): KeyText {
  return keyOf(PREFIX.publicAccess, name)
}

/** Whether a command that wrote these keys changed what is public. */
export function touchesPublicAccess(keys: readonly KeyText[]): boolean {
  return keys.some((key) => key.startsWith(PREFIX.publicAccess))
}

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

export function writeBucketPolicy(into: PackedWriter, { text, grants }: BucketPolicy): void {
  into.text(text)
  into.length(grants.length)
  for (const { action, pattern } of grants) {
    into.u8(PUBLIC_ACTIONS.indexOf(action))
    into.text(pattern)
  }
}

export function readBucketPolicy(from: PackedReader): BucketPolicy {
  const text = from.text()
  const grants = Array.from({ length: from.length(GRANTS_MAX) }, () => {
    const action = PUBLIC_ACTIONS[from.u8()]
    if (action === undefined) throw unreadable('it has an unknown action')
    return { action, pattern: from.text() }
  })
  return { text, grants }
}

export const PUBLIC_ACCESS: RecordCodec<PublicAccess> = {
  encode: ({ policy, hasPublicAcl, objectAclsSince, issuers }, into) => {
    into.u8(LAYOUT)
    into.u8(Number(hasPublicAcl))
    into.u64(objectAclsSince)
    writeBucketPolicy(into, policy)
    into.texts(issuers)
  },
  decode: (bytes) =>
    readRecord('public access', bytes, (from) => {
      checkLayout(from, LAYOUT)
      const hasPublicAcl = from.u8() === 1
      const objectAclsSince = from.u64()
      return {
        hasPublicAcl,
        objectAclsSince,
        policy: readBucketPolicy(from),
        issuers: from.texts(),
      }
    }),
  bytesMax: ({ policy: { text, grants }, issuers }) =>
    grants.reduce((sum, { pattern }) => sum + 1 + textBytesMax(pattern), 14 + textBytesMax(text)) +
    issuers.reduce((sum, issuer) => sum + textBytesMax(issuer), 4),
}
