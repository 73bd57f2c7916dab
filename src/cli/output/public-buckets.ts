/** Formats the anonymous access permissions of public S3 buckets. */

import type { StatusResponse } from '../../api-protocol/index.js'
import { shown } from './format.js'

type PublicBucket = StatusResponse['publicBuckets'][number]

const PATTERNS_SHOWN = 3

/** Converts a public bucket's permissions to the object printed with `--json`. */
export function publicJson({ path, read, list, upload, remove, hasPublicObjects }: PublicBucket) {
  return { path, read, list, upload, remove, hasPublicObjects }
}

/**
 * Describes what anonymous clients may do in a bucket, for example
 * `read everything; upload inbox/*`.
 */
export function rightsOf({ read, list, upload, remove, hasPublicObjects }: PublicBucket): string {
  const rights = Object.entries({ read, list, upload, delete: remove })
    .filter(([, patterns]) => patterns.length > 0)
    .map(([verb, patterns]) => `${verb} ${patterns.includes('*') ? 'everything' : some(patterns)}`)
  if (hasPublicObjects && !read.includes('*')) rights.push('read objects with the public-read ACL')
  return rights.join('; ') || 'access no objects'
}

function some(patterns: readonly string[]): string {
  const first = patterns.slice(0, PATTERNS_SHOWN).map((pattern) => shown(pattern) || 'everything')
  const more = patterns.length - first.length
  return `${first.join(', ')}${more > 0 ? ` and ${more} more` : ''}`
}
