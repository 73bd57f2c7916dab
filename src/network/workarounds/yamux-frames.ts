/** Validates the headers of yamux frames before libp2p's muxer processes them. */
import type { Uint8ArrayList } from 'uint8arraylist'
import { DpsError, MINUTE_MS } from '../../base/index.js'

const HEADER_BYTES = 12
const TYPE_AT = 1
const FLAGS_AT = 3
const LENGTH_AT = 8
const DATA = 0
/** The yamux flag that marks a new stream or a ping request. */
const SYN = 1

/**
 * Validates the frame headers of one connection, regardless of how the data is split into pieces.
 * It buffers at most one header.
 */
export class FrameChecker {
  #frameBytesMax: number
  readonly #idleFramesMax: number
  readonly #header = Buffer.alloc(HEADER_BYTES)
  #headerBytes = 0
  #bodyBytesLeft = 0
  #idleFrames = 0
  #minuteStartMs = performance.now()

  /**
   * Creates a checker for one connection.
   *
   * @param frameBytesMax the maximum size of a frame body
   * @param idleFramesMax the number of pings and new streams that a peer may send per minute in
   *   excess of its data frames. Well-behaved peers send data on nearly every stream that they
   *   open, and only a few pings
   */
  constructor(frameBytesMax: number, idleFramesMax: number) {
    this.#frameBytesMax = frameBytesMax
    this.#idleFramesMax = idleFramesMax
  }

  /** Accepts frames of up to `bytes` from now on, because a stream may grant such a window. */
  allow(bytes: number): void {
    this.#frameBytesMax = Math.max(this.#frameBytesMax, bytes)
  }

  /**
   * Validates the frames in `data`, stopping at the end of the data or after `framesMax` frames.
   * @returns the number of headers and the number of bytes that were read
   * @throws DpsError INVALID_ARGUMENT if a frame is too large, or if the peer sends too many pings
   *   and new streams without data
   */
  read(data: Uint8ArrayList, framesMax: number): { frames: number; bytes: number } {
    let frames = 0
    let bytes = 0
    for (const piece of data) {
      let at = 0
      while (at < piece.length) {
        if (this.#bodyBytesLeft > 0) {
          const skipped = Math.min(this.#bodyBytesLeft, piece.length - at)
          this.#bodyBytesLeft -= skipped
          at += skipped
          continue
        }
        if (frames === framesMax) return { frames, bytes: bytes + at }
        this.#header[this.#headerBytes++] = piece[at++]!
        if (this.#headerBytes < HEADER_BYTES) continue
        this.#headerBytes = 0
        frames++
        this.#check()
      }
      bytes += piece.length
    }
    return { frames, bytes }
  }

  #check(): void {
    if ((this.#header[FLAGS_AT]! & SYN) !== 0) this.#countIdle()
    // Only data frames have a body. In other frames the length field has another meaning.
    if (this.#header[TYPE_AT] !== DATA) return
    const length = this.#header.readUInt32BE(LENGTH_AT)
    if (length > this.#frameBytesMax) {
      const limit = `the limit is ${this.#frameBytesMax}`
      throw new DpsError('INVALID_ARGUMENT', `a yamux frame declares ${length} bytes; ${limit}`)
    }
    this.#bodyBytesLeft = length
    if (length > 0 && this.#idleFrames > 0) this.#idleFrames--
  }

  #countIdle(): void {
    const now = performance.now()
    if (now - this.#minuteStartMs >= MINUTE_MS) {
      this.#minuteStartMs = now
      this.#idleFrames = 0
    }
    if (++this.#idleFrames <= this.#idleFramesMax) return
    const what = `${this.#idleFrames} pings and new streams without data`
    throw new DpsError('INVALID_ARGUMENT', `the peer sent ${what} within a minute`)
  }
}
