/** Determines which parts of a file or folder are missing from the local disk. */
import type { CID } from 'multiformats/cid'
import { type AbortOptions, batches, DpsError, toDpsError } from '../base/index.js'
import { type Digest, digestOf, eachOnce, formatCid, treeBlocks } from '../content/index.js'
import type { ChunkStore, Lease } from '../store/index.js'
import { getIfIntact } from './fetch-run.js'

const LOOKUP_CHUNKS = 512

/** The number and total size of the chunks of a file or folder that are not stored locally. */
export interface Missing {
  chunks: number
  sizeBytes: number
  /**
   * True if the counts are complete. If a manifest is missing, this is false and the counts are too
   * low.
   */
  isAll: boolean
  /** True if the file's root block is missing too. */
  isRoot: boolean
  /**
   * The digest of one missing block. The file or folder is incomplete for as long as this block is
   * missing.
   */
  example?: Digest
}

/**
 * Reports which parts of a file or folder are missing locally, or returns undefined if it is
 * complete. Reads its manifests and looks up its chunks. A tree with inconsistent manifests counts
 * as complete, because no other copy could be better.
 *
 * @param options.lease protects the blocks that are found from garbage collection
 * @param options.reads also reads the chunks, which detects and quarantines corrupt ones
 * @param options.onMissing is called for each missing block
 */
export async function missingOf(
  cid: CID,
  store: Pick<ChunkStore, 'get' | 'has'>,
  options: AbortOptions & { lease?: Lease; reads?: boolean; onMissing?(digest: Digest): void } = {},
): Promise<Missing | undefined> {
  const { signal } = options
  const missing: Missing = { chunks: 0, sizeBytes: 0, isAll: true, isRoot: false }
  const load = async (block: CID) => {
    options.lease?.protect([digestOf(block)])
    const bytes = await getIfIntact(store, digestOf(block), signal)
    if (bytes !== undefined) return bytes
    missing.isAll = false
    missing.isRoot = block.equals(cid)
    missing.example = digestOf(block)
    options.onMissing?.(missing.example)
    throw new DpsError('NOT_FOUND', `${formatCid(block)} is not stored on this node`)
  }
  try {
    const blocks = treeBlocks(cid, load, { ...options, skip: eachOnce() })
    for await (const batch of batches(blocks, LOOKUP_CHUNKS)) {
      // The manifests have just been read, so only the chunks need to be checked.
      const chunks = batch.filter(({ kind }) => kind === 'chunk')
      const digests = chunks.map(({ digest }) => digest)
      if (options.reads) for (const digest of digests) await getIfIntact(store, digest, signal)
      const here = await store.has(digests, options)
      for (const [i, { digest, sizeBytes }] of chunks.entries()) {
        if (here[i]) continue
        missing.example ??= Uint8Array.from(digest)
        options.onMissing?.(digest)
        missing.chunks++
        missing.sizeBytes += sizeBytes
      }
    }
  } catch (error) {
    if (missing.isAll && toDpsError(error).code !== 'INVALID_ARGUMENT') throw error
  }
  return missing.isAll && missing.chunks === 0 ? undefined : missing
}
