/** Finds the chunks of one version of a file in the bytes of another one, so that only the rest has to travel. */
import { createHash } from 'node:crypto'
import { FastCdc, fastCdcChunking, MAX_CHUNK_BYTES } from '../../content/index.js'
import type { Pieces } from '../engine/index.js'

export interface ListedChunk {
  /** The SHA-256, in base64. */
  digest: string
  offset: number
  sizeBytes: number
}

/** Some bytes, in their order. `chunk` is set if they are a known one. */
export interface DeltaPart {
  bytes: Uint8Array
  chunk: ListedChunk | undefined
  /** Of bytes that are no known chunk, if it was computed. */
  digest?: string
}

const CHUNKING = fastCdcChunking()
/** A known chunk may begin anywhere in the next new one. */
const AHEAD_BYTES = CHUNKING.maxBytes + MAX_CHUNK_BYTES
const WINDOW_BYTES = 3 * AHEAD_BYTES

export function digestOfBytes(bytes: Uint8Array): string {
  return createHash('sha256').update(bytes).digest('base64')
}

/**
 * A chunk is found where it is expected: at the same distance from the last found one as in `known`. That works for all
 * chunkings, and after changes that move no bytes. Chunks of FastCDC are also found after an insertion or a removal.
 *
 * @param known the chunks of a whole file, in their order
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
  /** The offset in the known file that the next byte would have, if nothing has moved since the last found chunk. */
  #offset = 0
  /** The first known chunk that doesn't begin before `#offset`. */
  #expected = 0

  constructor(known: readonly ListedChunk[]) {
    this.#known = known
    this.#byDigest = new Map(known.map(({ digest }, at) => [digest, at]))
  }

  /** @param rest begins after the last part. It is the end of the file, or has at least `AHEAD_BYTES` */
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
    // The new bytes end where the next known chunk begins, if that one is unchanged.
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
