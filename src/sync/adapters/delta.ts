/**
 * Finds the chunks of one version of a file in another version, so that only the differences need
 * to be transferred.
 */
import { createHash } from 'node:crypto'
import { FastCdc, fastCdcChunking, MAX_CHUNK_BYTES } from '../../content/index.js'
import type { Pieces } from '../engine/index.js'

export interface ListedChunk {
  /** SHA-256 of the chunk, in base64. */
  digest: string
  offset: number
  sizeBytes: number
}

/** A consecutive range of the scanned file. `chunk` is set if the range matches a known chunk. */
export interface DeltaPart {
  bytes: Uint8Array
  chunk: ListedChunk | undefined
  /** Digest of a range that matches no known chunk, if it was already computed. */
  digest?: string
}

const CHUNKING = fastCdcChunking()
/**
 * Number of bytes of lookahead that `ChunkFinder` needs, because a known chunk may start anywhere
 * within the next new chunk.
 */
const AHEAD_BYTES = CHUNKING.maxBytes + MAX_CHUNK_BYTES
const WINDOW_BYTES = 3 * AHEAD_BYTES

/** Returns the SHA-256 of the bytes in base64. */
export function digestOfBytes(bytes: Uint8Array): string {
  return createHash('sha256').update(bytes).digest('base64')
}

/**
 * Splits a stream into consecutive parts, and marks the parts that match a known chunk.
 *
 * Each chunk is first looked for at its expected offset, which is the same distance from the last
 * match as in `known`. This works for any chunking method, as long as the edits did not shift any
 * bytes. FastCDC chunks are also found after an insertion or deletion.
 *
 * @param known the chunks of a whole file, in order
 */
export async function* findChunks(
  pieces: Pieces,
  known: readonly ListedChunk[],
): AsyncGenerator<DeltaPart> {
  const finder = new ChunkFinder(known)
  let window: Uint8Array[] = []
  let windowBytes = 0
  function* parts(leftBytes: number): Generator<DeltaPart> {
    let rest: Uint8Array = Buffer.concat(window)
    while (rest.length > leftBytes) {
      const part = finder.next(rest)
      rest = rest.subarray(part.bytes.length)
      yield part
    }
    window = [rest]
    windowBytes = rest.length
  }
  for await (const piece of pieces) {
    window.push(piece)
    windowBytes += piece.length
    if (windowBytes >= WINDOW_BYTES) yield* parts(AHEAD_BYTES)
  }
  yield* parts(0)
}

class ChunkFinder {
  readonly #known: readonly ListedChunk[]
  readonly #byDigest: Map<string, number>
  readonly #cutter = new FastCdc(CHUNKING)
  /**
   * Offset in the known file that corresponds to the next byte, assuming that nothing has shifted
   * since the last match.
   */
  #offset = 0
  /** Index of the first known chunk that starts at or after `#offset`. */
  #expected = 0

  constructor(known: readonly ListedChunk[]) {
    this.#known = known
    this.#byDigest = new Map(known.map(({ digest }, at) => [digest, at]))
  }

  /**
   * Returns the next part from the start of `rest`.
   * @param rest the bytes after the previous part. It must reach the end of the file or be at least
   *   `AHEAD_BYTES` long
   */
  next(rest: Uint8Array): DeltaPart {
    while ((this.#known[this.#expected]?.offset ?? Infinity) < this.#offset) this.#expected++
    const expected = this.#known[this.#expected]
    const distance = expected ? expected.offset - this.#offset : Infinity
    const isThere = () =>
      digestOfBytes(rest.subarray(distance, distance + expected!.sizeBytes)) === expected!.digest
    if (distance === 0 && isThere()) return this.#found(rest, this.#expected)
    const length = this.#cutter.cut(rest, true)
    const digest = digestOfBytes(rest.subarray(0, length))
    const at = this.#byDigest.get(digest)
    if (at !== undefined) return this.#found(rest, at)
    // If the next known chunk is unchanged, the new bytes end where it starts.
    const following = distance === 0 ? this.#known[this.#expected + 1] : expected
    const gap = following ? following.offset - this.#offset : Infinity
    const isUnchanged =
      gap < length &&
      digestOfBytes(rest.subarray(gap, gap + following!.sizeBytes)) === following!.digest
    const bytes = rest.subarray(0, isUnchanged ? gap : length)
    this.#offset += bytes.length
    return { bytes, chunk: undefined, ...(!isUnchanged && { digest }) }
  }

  #found(rest: Uint8Array, at: number): DeltaPart {
    const chunk = this.#known[at]!
    this.#offset = chunk.offset + chunk.sizeBytes
    this.#expected = at + 1
    return { bytes: rest.subarray(0, chunk.sizeBytes), chunk }
  }
}
