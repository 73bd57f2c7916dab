/** Shows what anybody may do in a bucket. */

import type { StatusResponse } from '../../contract/index.js'
import { shown } from './format.js'

type PublicBucket = StatusResponse['publicBuckets'][number]

const PATTERNS_SHOWN = 3

export function publicJson({ path, read, list, upload, remove, hasPublicObjects }: PublicBucket) {
  return { path, read, list, upload, remove, hasPublicObjects }
}

/** For example `read everything; upload inbox/*`. */
export function rightsOf({ read, list, upload, remove, hasPublicObjects }: PublicBucket): string {
  const rights = Object.entries({ read, list, upload, delete: remove })
    .filter(([, patterns]) => patterns.length > 0)
    .map(([verb, patterns]) => `${verb} ${patterns.includes('*') ? 'everything' : some(patterns)}`)
  if (hasPublicObjects && !read.includes('*')) rights.push('read objects with the ACL public-read')
  return rights.join('; ') || 'use no objects'
}

function some(patterns: readonly string[]): string {
  const first = patterns.slice(0, PATTERNS_SHOWN).map((pattern) => shown(pattern) || 'everything')
  const more = patterns.length - first.length
  return `${first.join(', ')}${more > 0 ? ` and ${more} more` : ''}`
}
