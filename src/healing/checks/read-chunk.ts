/** Verified chunk reads, shared by the scrubber, the verifier and the storage proofs. */
import { type AbortOptions, DpsError } from '../../base/index.js'
import { type Digest, verifyChunk } from '../../content/index.js'
import type { ChunkStore } from '../../store/index.js'

/**
 * Reads a chunk and verifies it against its digest. A corrupt chunk is quarantined.
 * @returns the bytes, a string that describes the corruption, or undefined if the chunk is not
 *   stored
 */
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
