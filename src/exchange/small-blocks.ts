/** Reads the blocks for the response to a `retrieve-many` request. */
import { type AbortOptions, batches } from '../base/index.js'
import type { Digest } from '../content/index.js'
import { SMALL_BLOCK_BYTES_MAX } from './protocol.js'

/** Maximum number of blocks that are read concurrently. */
const READS_AT_ONCE = 32

/** The subset of the chunk store interface that is needed to serve blocks to peers. */
export interface BlockReader {
  get(digest: Digest, options: AbortOptions): Promise<{ bytes: Uint8Array } | undefined>
  /**
   * Returns the size of each block without reading its data, or undefined for a block that is
   * missing.
   */
  info(
    digests: readonly Digest[],
    options: AbortOptions,
  ): Promise<({ sizeBytes: number } | undefined)[]>
}

interface SmallBlocksOptions {
  /**
   * Whether the peer is allowed to read each digest. Unreadable blocks are reported as missing
   * without being looked up.
   */
  mayRead: readonly boolean[]
  /** Maximum total size of the returned blocks, in bytes. */
  limit: number
  signal: AbortSignal
}

/**
 * Reads the requested blocks and concatenates them into one body. Also returns, for each digest,
 * the block's size in the body and whether it is missing. A block that is too large, does not fit
 * within the limit or can't be read has size 0, but is not reported as missing.
 */
export async function readSmallBlocks(
  store: BlockReader,
  digests: readonly Digest[],
  { mayRead, limit, signal }: SmallBlocksOptions,
): Promise<{ body: Uint8Array; sizesBytes: number[]; missing: boolean[] }> {
  const missing = mayRead.map((isReadable) => !isReadable)
  const blocks = digests.map((): Uint8Array | undefined => undefined)
  const readable = [...digests.keys()].filter((at) => mayRead[at])
  // Look up the sizes first, so that a request can't make this node read more bytes than it was
  // granted.
  const infos = await store
    .info(
      readable.map((at) => digests[at]!),
      { signal },
    )
    .catch(() => undefined)
  let freeBytes = limit
  const fitting = readable.filter((at, i) => {
    const info = infos?.[i]
    missing[at] = infos !== undefined && info === undefined
    if (info === undefined || info.sizeBytes > Math.min(freeBytes, SMALL_BLOCK_BYTES_MAX))
      return false
    freeBytes -= info.sizeBytes
    return true
  })
  const read = async (at: number) => {
    blocks[at] = (await store.get(digests[at]!, { signal }))?.bytes
  }
  for await (const some of batches(fitting, READS_AT_ONCE)) {
    await Promise.allSettled(some.map(read))
    signal.throwIfAborted()
  }
  const body = Buffer.concat(blocks.filter((bytes) => bytes !== undefined))
  return { body, sizesBytes: blocks.map((bytes) => bytes?.byteLength ?? 0), missing }
}
