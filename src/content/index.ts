/**
 * The content model, independent of disks and peers: CIDs, chunkers, manifests, the on-disk record
 * format of a chunk, hashing on worker threads, and erasure coding.
 *
 * Goals: the same bytes with the same chunking always have the same file_id on every node; decoders
 * reject anything that the encoders would not write; and memory use grows with the depth of a tree,
 * not with the size of the file.
 *
 * Non-goals: disks, peers and paths. The caller provides a function that loads manifests.
 *
 * @example
 * const builder = new FileTreeBuilder(AUTO_CHUNKING, (block) => blocks.push(block))
 * await builder.add(sha256(bytes), bytes.length)
 * const { cid } = await builder.finish(sha256(bytes))
 * for await (const chunk of fileChunks(cid, load, { offset: 0, length: 10 })) …
 */
export { bucketLayout, bucketsFolderName, flatNameOfKey, namesOfKey } from './bucket-files.js'
export { DirectoryTreeBuilder, type EmitManifest, FileTreeBuilder } from './builders.js'
export * from './chunking.js'
export {
  type ChunkKind,
  CID_BYTES,
  CODE_SHA256,
  CODEC_MANIFEST,
  CODEC_RAW,
  cidOf,
  cidOfBytes,
  compareDigests,
  DIGEST_BYTES,
  type Digest,
  digestHex,
  digestKey,
  digestOf,
  digestOfKey,
  formatCid,
  kindOf,
  parseCid,
  sha256,
  verifyChunk,
} from './cid.js'
export { decodeManifest } from './codec.js'
export { type ComposeStore, composeFile, type FilePart } from './compose.js'
export { ComposedTreeBuilder } from './composed-tree.js'
export { concatenate, isLeaf, type WholeFile } from './concatenate.js'
export { cutPieces, cutterFor } from './cutter.js'
export {
  DiscoveryIndex,
  digestRangeOf,
  discoveryKey,
  hasDiscoveryKey,
} from './discovery-key.js'
export { encodeParity, rebuildShards } from './erasure/coder.js'
export { DATA_SHARDS_MAX, PARITY_SHARDS_MAX } from './erasure/matrix.js'
export {
  buildSlice,
  manifestsIn,
  type NewBlock,
  readSliceHead,
  rebuildChunk,
  type SliceBlocks,
  SliceEncoder,
  type SliceHead,
} from './erasure/slices.js'
export {
  decodeStripeMap,
  type ErasureCode,
  encodeStripeMap,
  erasureCodeOf,
  isErasureCode,
  type SliceName,
  STRIPED_CHUNKS_MAX,
  type StripedChunk,
  type StripeMap,
  sliceChunks,
  sliceCount,
  sliceNameOf,
  slicesBytes,
  stripeAt,
} from './erasure/stripe-map.js'
export { FastCdc } from './fastcdc.js'
export { type FileChunk, FileMap, fileChunks, type MapNode } from './file-map.js'
export { HashPool, type StreamHash } from './hash-pool.js'
export type { HashAlgorithm } from './hash-worker.js'
export { holeBytes, seekInFile } from './holes.js'
export * from './manifest.js'
export {
  bytesOfName,
  compareNames,
  fileNameProblem,
  fittedName,
  isText,
  localPath,
  nameOfBytes,
  readableName,
} from './names.js'
export * from './record.js'
export {
  buildSegment,
  encodeSegmentMap,
  FileDifference,
  readSegmentIndex,
  type SegmentIndex,
  SegmentRanges,
  type SegmentSource,
} from './segments.js'
export { SlabPool } from './slabs.js'
export { eachOnce, remoteTreeBlocks, treeBlocks } from './tree.js'
export * from './unixfs.js'
export * from './unixfs-reader.js'
export { directoryEntries, openRoot, type RootInfo, rootInfo } from './walk.js'
export { openEntry, walkFolder } from './walk-folder.js'
