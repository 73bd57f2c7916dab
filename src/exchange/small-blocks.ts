/** Reads the blocks for the reply to a `retrieve-many` request. */
import { type AbortOptions, batches } from '../base/index.js'
import type { Digest } from '../content/index.js'
import { SMALL_BLOCK_BYTES_MAX } from './protocol.js'

/** Number of blocks that are read at the same time. It bounds the work that a request for large blocks can cause. */
const READS_AT_ONCE = 32

/** The part of a chunk store from which blocks are served. */
export interface BlockReader {
  get(digest: Digest, options: AbortOptions): Promise<{ bytes: Uint8Array } | undefined>
}

interface SmallBlocksOptions {
  /** For each digest, whether the peer may read it. The others are reported as missing, and are not looked up. */
  mayRead: readonly boolean[]
  /** Maximum total size in bytes. */
  limit: number
  signal: AbortSignal
}

/**
 * Returns the blocks one after the other, and for each digest its size in the body and whether it is missing. A block
 * that is too large, doesn't fit or can't be read has the size 0, and is not reported as missing.
 */
export async function readSmallBlocks(
  store: BlockReader,
  digests: readonly Digest[],
  { mayRead, limit, signal }: SmallBlocksOptions,
): Promise<{ body: Uint8Array; sizesBytes: number[]; missing: boolean[] }> {
  const missing = mayRead.map((isReadable) => !isReadable)
  const blocks = digests.map((): Uint8Array | undefined => undefined)
  let freeBytes = limit
  let hasSkipped = false
  const read = async (at: number) => {
    const bytes = (await store.get(digests[at]!, { signal }))?.bytes
    if (bytes === undefined) missing[at] = true
    else if (bytes.byteLength > Math.min(freeBytes, SMALL_BLOCK_BYTES_MAX)) hasSkipped = true
    else {
      blocks[at] = bytes
      freeBytes -= bytes.byteLength
    }
  }
  const readable = [...digests.keys()].filter((at) => mayRead[at])
  for await (const some of batches(readable, READS_AT_ONCE)) {
    await Promise.allSettled(some.map(read))
    signal.throwIfAborted()
    if (hasSkipped) break
  }
  const body = Buffer.concat(blocks.filter((bytes) => bytes !== undefined))
  return { body, sizesBytes: blocks.map((bytes) => bytes?.byteLength ?? 0), missing }
}
