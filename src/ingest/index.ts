/**
 * Cuts files and streams of this machine into chunks in its own store.
 *
 * Goals: memory is limited by fixed buffers (slabs), whatever the size of the content and the number
 * of calls. A file that hasn't changed is not read again.
 * Non-goals: other nodes (write), keeping the chunks for longer than a lease (sharing, drive).
 */
export { ConcurrencyLimit } from './concurrency-limit.js'
export { FolderWalker } from './folder-walker.js'
export {
  blocksOf,
  type ChunkSink,
  Ingest,
  type Ingested,
  inTurn,
  SLAB_BYTES,
  type SmallTree,
  smallTree,
} from './ingest.js'
export { KnownFiles, type LocalFile } from './known-files.js'
export * from './list-folder.js'
export { type LocalEntry, LocalFiles } from './local-files.js'
export { checkSource, chunkingOf, leftOut } from './paths.js'
export { ProgressReporter } from './progress.js'
export { PublishFilter } from './publish-filter.js'
export { StreamReader } from './reader.js'
export { SmallReads } from './small-reads.js'
export type * from './types.js'
