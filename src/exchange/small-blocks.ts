/** Reads the blocks for the reply to a `retrieve-many` request. */
import { type AbortOptions, batches } from '../base/index.js'
import type { Digest } from '../content/index.js'
import { SMALL_BLOCK_BYTES_MAX } from './protocol.js'

/** Number of blocks that are read at the same time. */
const READS_AT_ONCE = 32

/** The part of a chunk store from which blocks are served. */
export interface BlockReader {
  get(digest: Digest, options: AbortOptions): Promise<{ bytes: Uint8Array } | undefined>
  /** Returns the size of each block without reading it, or undefined for one that is missing. */
  info(
    digests: readonly Digest[],
    options: AbortOptions,
  ): Promise<({ sizeBytes: number } | undefined)[]>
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
  const readable = [...digests.keys()].filter((at) => mayRead[at])
  // The sizes come first, so that a request can't make this peer read more than it was granted.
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
