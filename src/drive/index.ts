/**
 * Provides path-based access to the files in the cluster's shared namespace.
 *
 * `namespace/` stores, lists, moves and restores files, `open/` modifies them in place, and
 * `buckets/` exposes them as S3 objects.
 *
 * Goals: all protocols see the same files and follow the same rules.
 *
 * Non-goals: choosing which nodes store the data (see `write`), and implementing the protocols
 * themselves (see `gateway`).
 */

export { Buckets, pathOfObject } from './buckets/buckets.js'
export type { ObjectDetails } from './buckets/codec.js'
export { bucketCreator } from './buckets/configured-buckets.js'
export {
  BUCKET_NAME,
  type Bucket,
  type ListedObject,
  listedObject,
  type StoredObject,
} from './buckets/entries.js'
export { compareKeys } from './buckets/folder-keys.js'
export { bucketLifecycle } from './buckets/lifecycle.js'
export type { BucketLock } from './buckets/locks.js'
export type { MultipartUpload, UploadedPart } from './buckets/multipart.js'
export { type PublicBucket, PublicRights } from './buckets/public-buckets.js'
export type { BucketSettings, LifecycleRule } from './buckets/settings.js'
export type { ObjectVersion } from './buckets/version-list.js'
export { hashing, UPLOAD_HASH_TYPES } from './namespace/chunked-uploads.js'
export { ContentHasher, hashOf } from './namespace/content-hasher.js'
export { Namespace } from './namespace/namespace.js'
export type { UploadedChunk } from './namespace/part-folders.js'
export { checkQuota, GarbageBudget, type QuotaAllowance, Quotas } from './namespace/quotas.js'
export type * from './namespace/resumable-uploads.js'
export { hashContent } from './namespace/sha1-hasher.js'
export * from './namespace/types.js'
export type { Handle } from './open/handles.js'
export { checkNotLost } from './open/named-file.js'
export { OpenFiles } from './open/open-files.js'
export { type PathLock, PathLocks } from './open/path-locks.js'
