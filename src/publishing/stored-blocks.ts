import { DpsError } from '../base/index.js'
import { digestOf, formatCid, type LoadManifest } from '../content/index.js'
import { getIfIntact } from '../read/index.js'
import type { ChunkStore } from '../store/index.js'

/**
 * Returns a loader that reads only from the local store. It throws NOT_FOUND for a block that is
 * missing or corrupt.
 */
export function storedBlocks(store: Pick<ChunkStore, 'get'>): LoadManifest {
  return async (cid, options) => {
    const bytes = await getIfIntact(store, digestOf(cid), options?.signal)
    if (bytes !== undefined) return bytes
    throw new DpsError('NOT_FOUND', `${formatCid(cid)} is not stored on this node`)
  }
}
