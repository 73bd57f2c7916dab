/** Reads a chunk and compares its bytes with its digest. Damaged chunks are quarantined. */
import { type AbortOptions, DpsError } from '../../base/index.js'
import { type Digest, verifyChunk } from '../../content/index.js'
import type { ChunkStore } from '../../store/index.js'

/** @returns the bytes, the reason why they are damaged, or undefined if the chunk is not stored */
export async function readChunk(
  store: Pick<ChunkStore, 'get' | 'quarantine'>,
  digest: Digest,
  options: AbortOptions = {},
): Promise<Uint8Array | string | undefined> {
  try {
    const stored = await store.get(digest, options)
    if (stored === undefined) return undefined
    try {
      verifyChunk(digest, stored.bytes)
    } catch (error) {
      await store.quarantine(digest, 'its bytes do not match their digest', options)
      throw error
    }
    return stored.bytes
  } catch (error) {
    if (!(error instanceof DpsError) || error.code !== 'DATA_LOSS') throw error
    return error.message
  }
}
