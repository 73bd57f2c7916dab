/**
 * FastCDC: the chunk boundaries depend on the content, so an insertion changes only a few of them.
 *
 * Xia et al., "FastCDC: a Fast and Efficient Content-Defined Chunking Approach for Data
 * Deduplication", USENIX ATC 2016, with normalised chunking; and "The Design of Fast
 * Content-Defined Chunking for Data Deduplication Based Storage Systems", IEEE TPDS 2020, which
 * processes two bytes per step (same boundaries, fewer operations).
 *
 * Two details must never change, because they decide every boundary, and so every file_id:
 *
 * - The gear table, which the paper fills with random numbers. Here, entry `i` is the first four
 *   bytes, as a big-endian number, of the sha2-256 of the ASCII text `dps fastcdc gear <i>`
 *   (decimal).
 * - The hash is the low 32 bits of the paper's 64, which JavaScript can add quickly. A mask of n
 *   bits takes the n bits below the highest one. The high bits depend on the most bytes, but the
 *   highest one would be lost when two bytes are processed at once.
 */
import { createHash } from 'node:crypto'
import { type Cutter, checkChunking, type FastCdcChunking } from './chunking.js'

// Constants, because V8 then compiles their addresses and lengths into the loop.
const GEAR = new Int32Array(256)
const GEAR_SHIFTED = new Int32Array(256)

// At first use, because 256 hashes would delay the start of every short command.
function fillGearTables(): void {
  if (GEAR[0] !== 0) return
  for (let i = 0; i < 256; i++) {
    GEAR[i] = createHash('sha256').update(`dps fastcdc gear ${i}`).digest().readInt32BE(0)
    GEAR_SHIFTED[i] = GEAR[i]! << 1
  }
}

/** A mask of the `bits` bits below the highest of 32. */
function maskOf(bits: number): number {
  return (2 ** bits - 1) << (31 - bits)
}

/** Content-defined chunking with FastCDC (Xia et al., USENIX ATC 2016). One instance cuts one content. */
export class FastCdc implements Cutter {
  readonly maxBytes: number
  readonly #minBytes: number
  readonly #avgBytes: number
  /**
   * Used before the average size. It has more bits, so boundaries are rarer than 1 in `avgBytes`.
   */
  readonly #maskBefore: number
  /** Used after the average size. It has fewer bits, so that most chunks end near the average. */
  readonly #maskAfter: number

  /**
   * Position in the current chunk up to which it was searched. A longer buffer is searched from
   * here on.
   */
  #at: number
  #hash = 0

  /** @throws INVALID_ARGUMENT if the parameters are not allowed in a manifest */
  constructor(chunking: FastCdcChunking) {
    checkChunking(chunking)
    const { minBytes, avgBytes, maxBytes, normalization } = chunking
    const bits = Math.log2(avgBytes)
    this.#minBytes = minBytes
    this.#avgBytes = avgBytes
    this.maxBytes = maxBytes
    this.#maskBefore = maskOf(bits + normalization)
    this.#maskAfter = maskOf(bits - normalization)
    fillGearTables()
    this.#at = minBytes
  }

  /** Returns the length of the next chunk, or 0 if more bytes are needed. See {@link Cutter}. */
  cut(buffer: Uint8Array, final: boolean): number {
    const end = Math.min(buffer.length, this.maxBytes)
    const found =
      this.#search(buffer, Math.min(end, this.#avgBytes), this.#maskBefore) ||
      this.#search(buffer, end, this.#maskAfter)
    if (found !== 0) return this.#done(found)
    return end === this.maxBytes || final ? this.#done(end) : 0
  }

  #done(length: number): number {
    this.#at = this.#minBytes
    this.#hash = 0
    return length
  }

  /** Returns the first boundary before `end`, or 0 if there is none. */
  #search(buffer: Uint8Array, end: number, givenMask: number): number {
    // Each `| 0` spares the loop a conversion or a check for overflow.
    const mask = givenMask | 0
    const maskShifted = mask << 1
    let hash = this.#hash | 0
    let at = this.#at | 0
    // Once a process has detached any buffer, V8 checks for that at each read. So one read takes four bytes.
    const view = new DataView(buffer.buffer, buffer.byteOffset, buffer.length)
    for (const lastWord = (end - 3) | 0; at < lastWord; at = (at + 4) | 0) {
      const word = view.getInt32(at, true)
      hash = ((hash << 2) + GEAR_SHIFTED[word & 0xff]!) | 0
      if ((hash & maskShifted) === 0) return at
      hash = (hash + GEAR[(word >>> 8) & 0xff]!) | 0
      if ((hash & mask) === 0) return at + 1
      hash = ((hash << 2) + GEAR_SHIFTED[(word >>> 16) & 0xff]!) | 0
      if ((hash & maskShifted) === 0) return at + 2
      hash = (hash + GEAR[word >>> 24]!) | 0
      if ((hash & mask) === 0) return at + 3
    }
    for (; at < end; at++) {
      hash = ((hash << 1) + GEAR[buffer[at]!]!) | 0
      if ((hash & mask) === 0) return at
    }
    this.#hash = hash
    this.#at = at
    return 0
  }
}
