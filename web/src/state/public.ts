/**
 * Tracks the public buckets, which anyone can access without a key. S3 clients make buckets public,
 * and admins can make them private again in the web app.
 */
import { useEffect } from 'react'
import type { Entry } from '../api/drive'
import { listPublic, type PublicBucket, withdrawPublic } from '../api/public'
import { report } from './actions'
import { Store } from './store'
import { showToast } from './toasts'
import { useQuery } from './use-query'

const EVERY_MS = 30_000
const PATTERNS_SHOWN = 3

export const publicBuckets = new Store<readonly PublicBucket[]>([])

/**
 * Keeps {@link publicBuckets} up to date by polling.
 *
 * @param key triggers an immediate refresh when it changes
 */
export function useFollowPublic(key: string): void {
  const { value } = useQuery((signal) => listPublic('', { signal }), key, EVERY_MS)
  useEffect(() => publicBuckets.set(value?.buckets ?? []), [value])
}

/** Returns a bucket's name, which is the last component of its path. */
export function nameOfBucket({ path }: PublicBucket): string {
  return path.slice(path.lastIndexOf('/') + 1)
}

/** Returns the public bucket that contains `path`, or undefined if there is none. */
export function bucketOfPath(buckets: readonly PublicBucket[], path: string) {
  return buckets.find((bucket) => `${path}/`.startsWith(`${bucket.path}/`))
}

/**
 * Returns whether an entry should be marked as public. This is the case for the root folder of a
 * public bucket, and if the bucket's policy lets anyone read or modify the entry or something
 * inside it.
 */
export function isMarkedPublic(buckets: readonly PublicBucket[], { path, kind }: Entry): boolean {
  const bucket = bucketOfPath(buckets, path)
  if (bucket === undefined || bucket.path === path) return bucket !== undefined
  const isFolder = kind === 'directory'
  const key = `${path.slice(bucket.path.length + 1)}${isFolder ? '/' : ''}`
  return [...bucket.read, ...bucket.upload, ...bucket.remove].some(
    (pattern) =>
      (pattern.endsWith('*') ? key.startsWith(pattern.slice(0, -1)) : key === pattern) ||
      (isFolder && pattern.startsWith(key)),
  )
}

/**
 * Describes a bucket's public permissions, for example `Anyone can read everything; upload
 * inbox/*.`
 */
export function describePublic({ read, list, upload, remove, hasPublicObjects }: PublicBucket) {
  const rights = Object.entries({ read, list, upload, delete: remove })
    .filter(([, patterns]) => patterns.length > 0)
    .map(([verb, patterns]) => `${verb} ${patterns.includes('*') ? 'everything' : some(patterns)}`)
  if (hasPublicObjects && !read.includes('*'))
    rights.push('read files that have the public-read ACL')
  return `Anyone can ${rights.join('; ') || 'reach this bucket, but not its files'}.`
}

function some(patterns: readonly string[]): string {
  const first = patterns.slice(0, PATTERNS_SHOWN).map((pattern) => pattern || 'everything')
  const more = patterns.length - first.length
  return `${first.join(', ')}${more > 0 ? ` and ${more} more` : ''}`
}

/** Removes all public access from a bucket, and reports the result in a toast. */
export async function makePrivate(bucket: PublicBucket): Promise<void> {
  try {
    await withdrawPublic(nameOfBucket(bucket))
    publicBuckets.set(publicBuckets.value.filter(({ path }) => path !== bucket.path))
    showToast(`“${nameOfBucket(bucket)}” is now private`)
  } catch (error) {
    report(error)
  }
}
