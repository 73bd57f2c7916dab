/** Finds out what of a file or folder is missing on this disk. */
import type { CID } from 'multiformats/cid'
import { type AbortOptions, batches, DpsError, toDpsError } from '../base/index.js'
import { type Digest, digestOf, eachOnce, formatCid, treeBlocks } from '../content/index.js'
import type { ChunkStore, Lease } from '../store/index.js'
import { getIfIntact } from './fetch-run.js'

const LOOKUP_CHUNKS = 512

/** The chunks of a content that are not on this disk: their number and their total size. */
export interface Missing {
  chunks: number
  sizeBytes: number
  /** False if a manifest is missing: then the other numbers are too small. */
  isAll: boolean
  /** Whether the first block of the file is missing too. */
  isRoot: boolean
  /** The digest of one missing block. While it is missing, the content is incomplete. */
  example?: Digest
}

/**
 * Returns undefined if the whole file or folder is stored here. Reads its manifests, and looks up its chunks.
 * Content with contradictory manifests counts as complete, because no other copy can be better.
 *
 * @param options.lease protects what is found
 * @param options.reads reads the chunks too, which finds and quarantines damaged ones
 */
export async function missingOf(
  cid: CID,
  store: Pick<ChunkStore, 'get' | 'has'>,
  options: AbortOptions & { lease?: Lease; reads?: boolean } = {},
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
    throw new DpsError('NOT_FOUND', `${formatCid(block)} is not stored here`)
  }
  try {
    const blocks = treeBlocks(cid, load, { ...options, skip: eachOnce() })
    for await (const batch of batches(blocks, LOOKUP_CHUNKS)) {
      // Manifests were read, so they are here.
      const chunks = batch.filter(({ kind }) => kind === 'chunk')
      const digests = chunks.map(({ digest }) => digest)
      if (options.reads) for (const digest of digests) await getIfIntact(store, digest, signal)
      const here = await store.has(digests, options)
      for (const [i, { digest, sizeBytes }] of chunks.entries()) {
        if (here[i]) continue
        missing.example ??= Uint8Array.from(digest)
        missing.chunks++
        missing.sizeBytes += sizeBytes
      }
    }
  } catch (error) {
    if (missing.isAll && toDpsError(error).code !== 'INVALID_ARGUMENT') throw error
  }
  return missing.isAll && missing.chunks === 0 ? undefined : missing
}
