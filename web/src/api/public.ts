/** API calls for public S3 buckets, which anyone can access without a key. */
import type { ResponseOf } from './messages'
import { call } from './rpc'

export type PublicBucket = ResponseOf<'S3Service/ListPublic'>['buckets'][number]

/**
 * Lists the public buckets.
 *
 * @param path a file whose public readability is reported in `isReadable`, or an empty string
 */
export function listPublic(path: string, options: { signal?: AbortSignal }) {
  return call('S3Service/ListPublic', { path }, options)
}

/** Makes a bucket private by removing its policy and all `public-read` ACLs. */
export async function withdrawPublic(bucket: string): Promise<void> {
  await call('S3Service/WithdrawPublic', { bucket })
}
