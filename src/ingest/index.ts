/**
 * Splits local files and streams into chunks and writes them to this node's store.
 *
 * Goals: memory use is bounded by a fixed set of buffers (slabs), regardless of file size and the
 * number of concurrent calls. Unchanged files are not read again.
 *
 * Non-goals: sending data to other nodes (see `write`), and keeping chunks beyond the lifetime of a
 * lease (see `sharing` and `drive`).
 */
export { ConcurrencyLimit } from './concurrency-limit.js'
export { FileLimit } from './file-limit.js'
export { FolderWalker } from './folder-walker.js'
export {
  afterBoth,
  blocksOf,
  type ChunkSink,
  Ingest,
  type Ingested,
  type IngestInit,
  SLAB_BYTES,
  type SmallTree,
  smallTree,
} from './ingest.js'
export { KnownFiles, type LocalFile } from './known-files.js'
export * from './list-folder.js'
export { type LocalEntry, LocalFiles } from './local-files.js'
export { checkSource, chunkingOf, skippedNotice } from './paths.js'
export { ProgressReporter } from './progress.js'
export { PublishFilter } from './publish-filter.js'
export { StreamReader } from './reader.js'
export { SmallReads } from './small-reads.js'
export type * from './types.js'
