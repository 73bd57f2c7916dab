/**
 * FastCDC content-defined chunking. Chunk boundaries depend on the data, so an insertion changes
 * only a few chunks.
 *
 * The algorithm follows Xia et al., "FastCDC: a Fast and Efficient Content-Defined Chunking
 * Approach for Data Deduplication", USENIX ATC 2016, with normalized chunking, and "The Design of
 * Fast Content-Defined Chunking for Data Deduplication Based Storage Systems", IEEE TPDS 2020,
 * which processes two bytes per step to find the same boundaries with fewer operations.
 *
 * Two details must never change, because they determine every boundary and therefore every file_id:
 *
 * - The gear table, which the paper fills with random numbers. Here, entry `i` is the first four
 *   bytes, read as a big-endian number, of the sha2-256 of the ASCII text `dps fastcdc gear <i>`
 *   (with `i` in decimal).
 * - The rolling hash is the low 32 bits of the paper's 64, because JavaScript adds 32-bit integers
 *   quickly. An n-bit mask selects the n bits just below the top bit. The high bits depend on the
 *   most input bytes, but the top bit itself would be lost when two bytes are processed at once.
 */
import { createHash } from 'node:crypto'
import { type Cutter, checkChunking, type FastCdcChunking } from './chunking.js'

// The tables are module constants so that V8 inlines their addresses and lengths into the hot loop.
const GEAR = new Int32Array(256)
const GEAR_SHIFTED = new Int32Array(256)

// The tables are filled on first use, because computing 256 hashes would slow down the start of
// every short command.
function fillGearTables(): void {
  if (GEAR[0] !== 0) return
  for (let i = 0; i < 256; i++) {
    GEAR[i] = createHash('sha256').update(`dps fastcdc gear ${i}`).digest().readInt32BE(0)
    GEAR_SHIFTED[i] = GEAR[i]! << 1
  }
}

/** Returns a 32-bit mask of `bits` consecutive ones, directly below the top bit. */
function maskOf(bits: number): number {
  return (2 ** bits - 1) << (31 - bits)
}

/**
 * Content-defined chunking with FastCDC (Xia et al., USENIX ATC 2016). Each instance processes a
 * single file.
 */
export class FastCdc implements Cutter {
  readonly maxBytes: number
  readonly #minBytes: number
  readonly #avgBytes: number
  /**
   * The mask used until a chunk reaches the average size. It has more bits set, so a boundary is
   * less likely than 1 in `avgBytes`.
   */
  readonly #maskBefore: number
  /**
   * The mask used once a chunk exceeds the average size. It has fewer bits set, so that most chunks
   * end close to the average.
   */
  readonly #maskAfter: number

  /**
   * Offset up to which the current chunk has been scanned. When `cut` is called with a longer
   * buffer, the scan resumes here.
   */
  #at: number
  #hash = 0

  /**
   * Creates a cutter positioned at the start of a chunk.
   * @throws INVALID_ARGUMENT if the parameters are not allowed in a manifest
   */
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
    // Each `| 0` saves the loop a conversion or an overflow check.
    const mask = givenMask | 0
    const maskShifted = mask << 1
    let hash = this.#hash | 0
    let at = this.#at | 0
    // Once a process has detached any buffer, V8 checks for detachment on every read, so read four
    // bytes at a time.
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
