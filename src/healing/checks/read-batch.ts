/** One step of a scrub, which reads the chunks of a store in the order of their digests. */
import type { AbortOptions } from '../../base/index.js'
import type { Digest } from '../../content/index.js'
import type { ChunkStore } from '../../store/index.js'
import { readChunk } from './read-chunk.js'

/** Number of bytes that a scrub reads before it pauses, so that user requests stay fast. */
const BATCH_BYTES = 64 * 1024 * 1024
/** Number of chunks that a scrub reads before it pauses, even if they are small. */
export const BATCH_CHUNKS = 8192
/** Number of leading hex digits of a digest that are used to compute the progress. */
const POSITION_DIGITS = 12

/**
 * Reads and verifies the next chunks, which quarantines the corrupt ones.
 *
 * @param from hex digest of the last chunk that was read, or '' to begin
 * @param options.upTo the fraction of the digest space at which to stop
 * @returns the new position as `after`, and whether the batch is full or has reached the end
 */
export async function readBatch(
  store: Pick<ChunkStore, 'list' | 'get' | 'quarantine'>,
  from: string,
  { upTo = 1, ...options }: AbortOptions & { upTo?: number },
) {
  const digests: Digest[] = []
  let [after, bytes, damaged, isEnd] = [from, 0, 0, true]
  const isFull = () => bytes >= BATCH_BYTES || digests.length >= BATCH_CHUNKS
  const range = from === '' ? {} : { after: new Uint8Array(Buffer.from(from, 'hex')) }
  for await (const { digest, sizeBytes } of store.list({ ...options, ...range })) {
    const hex = Buffer.from(digest).toString('hex')
    isEnd = fractionBefore(hex) <= upTo && !isFull()
    if (!isEnd) break
    if (typeof (await readChunk(store, digest, options)) === 'string') damaged++
    after = hex
    digests.push(digest)
    bytes += sizeBytes
  }
  return { after, digests, damaged, isEnd, isFull: isFull() }
}

/** Returns the relative position of a hex digest in the space of all digests, from 0 to 1. */
export function fractionBefore(hex: string): number {
  return hex === '' ? 0 : Number.parseInt(hex.slice(0, POSITION_DIGITS), 16) / 16 ** POSITION_DIGITS
}
