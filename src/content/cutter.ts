/** Creates the cutter that implements a chunking, and splits streams into chunks with it. */
import {
  boundaryAfter,
  type Chunking,
  type Cutter,
  checkChunking,
  chunkBytesMax,
  type FixedChunking,
} from './chunking.js'
import { FastCdc } from './fastcdc.js'

const STEP_BYTES = 256 * 1024

/**
 * Creates a cutter, which finds chunk boundaries, for a whole file or for the remainder of a file
 * starting at `offset`.
 *
 * @throws INVALID_ARGUMENT if the parameters are not allowed in a manifest
 */
export function cutterFor(chunking: Chunking, offset = 0): Cutter {
  return chunking.kind === 'fixed' ? new FixedCutter(chunking, offset) : new FastCdc(chunking)
}

/**
 * Splits a stream of arbitrarily sized pieces into chunks. The yielded chunks may be views of the
 * pieces.
 */
export async function* cutPieces(
  pieces: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
  chunking: Chunking,
): AsyncGenerator<Uint8Array> {
  const cutter = cutterFor(chunking)
  let rest: Uint8Array = new Uint8Array(0)
  function* chunks(final: boolean): Generator<Uint8Array> {
    for (let size = cutter.cut(rest, final); size > 0; size = cutter.cut(rest, final)) {
      yield rest.subarray(0, size)
      rest = rest.subarray(size)
    }
  }
  for await (const piece of pieces) {
    // Only a chunk that started in an earlier piece has to be copied.
    let at = 0
    while (rest.length > at && at < piece.length) {
      const more = piece.subarray(at, at + Math.max(STEP_BYTES, at))
      rest = Buffer.concat([rest, more])
      at += more.length
      yield* chunks(false)
    }
    if (rest.length <= at) rest = piece.subarray(at - rest.length)
    yield* chunks(false)
  }
  yield* chunks(true)
}

class FixedCutter implements Cutter {
  readonly maxBytes: number
  readonly #chunking: FixedChunking
  #offset: number

  constructor(chunking: FixedChunking, offset: number) {
    this.#offset = offset
    this.#chunking = checkChunking(chunking)
    this.maxBytes = chunkBytesMax(chunking)
  }

  cut(buffer: Uint8Array, final: boolean): number {
    const size = boundaryAfter(this.#chunking, this.#offset) - this.#offset
    if (buffer.length < size && !final) return 0
    const length = Math.min(size, buffer.length)
    this.#offset += length
    return length
  }
}
