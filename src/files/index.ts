/**
 * Stores and reads files and folders. By CID: publish, fetch, read, list, stat, pin. By path, in
 * the cluster's shared namespace: put, move, remove, list, read.
 *
 * Goals: an `added` event means that the data is durable. An interrupted get can be resumed, and
 * everything is verified. Memory is limited by fixed buffers (slabs), whatever the size of the
 * content and the number of calls.
 * Non-goals: transferring chunks between peers (exchange), finding peers (network), deciding what
 * is garbage (durability).
 *
 * @example
 * for await (const event of files.publishPaths([{ path: '/data', dev: '', ino: '' }], {})) …
 */

export { type ExportedContents, HistoryArchive } from './archive/archive.js'
export { Buckets, pathOfObject } from './buckets/buckets.js'
export type { ObjectDetails } from './buckets/codec.js'
export { ConfiguredBuckets } from './buckets/configured-buckets.js'
export {
  BUCKET_NAME,
  type Bucket,
  type ListedObject,
  listedObject,
  objectOf,
  type StoredObject,
} from './buckets/entries.js'
export { compareKeys } from './buckets/folder-keys.js'
export { BucketLifecycle } from './buckets/lifecycle.js'

export type { BucketLock } from './buckets/locks.js'
export type { MultipartUpload } from './buckets/multipart.js'
export type { UploadedPart } from './buckets/part-lists.js'
export type { PublicBucket, PublicRights } from './buckets/public-buckets.js'
export type { BucketSettings, LifecycleRule } from './buckets/settings.js'
export type { ObjectVersion } from './buckets/version-list.js'
export { ClusterPins } from './cluster-pins.js'
export { ContentHandle, type OpenContent } from './handles/handle.js'
export { HolderFetch } from './holder-fetch.js'
export { BitswapBlocks } from './ipfs/bitswap-blocks.js'
export { BitswapServer } from './ipfs/bitswap-server.js'
export { GatewayBlocks } from './ipfs/gateway-blocks.js'
export { IpfsAnnouncer } from './ipfs/ipfs-announcer.js'
export { IpfsContents, parseIpfsCid } from './ipfs/ipfs-contents.js'
export { type BlockSource, IpfsReader } from './ipfs/ipfs-reader.js'
export { KeptFolders } from './kept-folders.js'
export { KnownFiles } from './local/known-files.js'
export { attributesOf, type FoundEntry, listFolder, readTarget } from './local/list-folder.js'
export { missingOf } from './missing.js'
export { ContentHasher, hashOf } from './namespace/content-hasher.js'
export { Namespace } from './namespace/namespace.js'
export { pathsOf } from './namespace/paths.js'
export { isPrivate } from './namespace/policies.js'
export { checkRoom, Quotas, type Room } from './namespace/quotas.js'
export * from './namespace/types.js'
export { type FilesNetwork, offlineNetwork } from './network.js'
export { OnlyHash } from './only-hash.js'
export type { Handle } from './open/handles.js'
export { OpenFiles } from './open/open-files.js'
export { type PathLock, PathLocks } from './open/path-locks.js'
export { PinAnnouncer } from './pin-announcer.js'
export { PlacementSync } from './placement-sync.js'
export { type MissingParts, Salvage, type SavedEntry } from './salvage/salvage.js'
export { type FilesComponents, FilesService } from './service.js'
export { FormerSlices } from './slices/former-slices.js'
export { SwarmNetwork } from './swarm.js'
export * from './types.js'
export type { UploadChecksum } from './uploads/resumable-upload.js'
export { type NewUpload, type UploadState, Uploads } from './uploads/uploads.js'
export type { ClusterNode } from './write/holder-choice.js'
export { Rewriter } from './write/rewriter.js'
export { isEnded, leaseNameOf } from './write/upload.js'
export { Writes } from './write/write.js'
