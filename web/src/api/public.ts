/** The API calls about buckets that anybody may use without a key. */
import type { Answer } from './messages'
import { call } from './rpc'

export type PublicBucket = Answer<'S3Service/ListPublic'>['buckets'][number]

/** @param path of a file, for `isReadable`. Empty: none */
export function listPublic(path: string, options: { signal?: AbortSignal }) {
  return call('S3Service/ListPublic', { path }, options)
}

export async function withdrawPublic(bucket: string): Promise<void> {
  await call('S3Service/WithdrawPublic', { bucket })
}
