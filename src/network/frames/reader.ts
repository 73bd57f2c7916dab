/**
 * Reads frames from a long-lived libp2p stream. A frame has this layout:
 *
 *     u32 big-endian header length | u32 big-endian body length | header | raw body
 *
 * Backpressure applies in both directions. A reader that is on hold pauses the stream, which
 * exhausts the sender's yamux window. The writer passes a frame to the stream only while the
 * stream's own queue is short. Neither side copies frame bodies.
 */
import type { Stream } from '@libp2p/interface'
import { Uint8ArrayList } from 'uint8arraylist'
import { copyBytes, DpsError, toDpsError } from '../../base/index.js'

export const FRAME_PREFIX_BYTES = 8

// A reader on hold buffers up to this many bytes before it pauses the stream. The limit is high
// enough that data keeps flowing after a short hold, and far below 4 MiB, at which libp2p resets
// the stream.
const READ_PAUSE_BYTES = 2 * 1024 * 1024
const READ_RESUME_BYTES = 1024 * 1024

// Runs of small pieces are merged. Otherwise, if a peer sent one-byte packets, each byte of a frame
// would keep an object and a whole network buffer in memory.
const SMALL_PIECE_BYTES = 1024
const SMALL_PIECES_MAX = 64

// A packet may contain thousands of small frames. After this many, the reader yields to the event
// loop so that other peers are served too.
const FRAMES_PER_TURN = 256

export interface FrameLimits {
  headerBytesMax: number
  bodyBytesMax: number
}

/**
 * A destination that a frame body is copied to as it arrives. This avoids retaining network buffers
 * until the frame is complete, since at full speed their garbage collection would cost more than
 * the copy.
 */
export interface BodySink {
  /**
   * The destination buffer, which must be at least as long as the body. Setting it to `undefined`
   * discards the rest of the body.
   */
  into: Uint8Array | undefined
}

export interface FrameReaderInit<H> extends FrameLimits {
  /**
   * Decodes and validates a frame header before the body is read. If it throws, the reader fails
   * with that error.
   */
  onHeader(header: Uint8Array, bodyBytes: number): { header: H; body: 'keep' | 'drop' | BodySink }
  /**
   * Called for each complete frame. `body` is empty if it was dropped or written to a sink, but
   * `bodyBytes` is always its full length. If this throws, the reader fails with that error.
   */
  onFrame(header: H, body: Uint8ArrayList, bodyBytes: number): void
  /** Called when the peer closes its side after a complete frame. Our side can still write. */
  onEnd(): void
  /**
   * Called at most once, when the stream becomes unusable because of a malformed frame, a reset or
   * a close.
   */
  onError(error: DpsError): void
}

interface CurrentFrame<H> {
  header: H
  bodyBytes: number
  /** Number of body bytes written to the sink so far. */
  writtenBytes: number
  sink: BodySink | undefined
}

const NO_SINK: BodySink = { into: undefined }

/**
 * Splits a stream into frames and delivers them synchronously and in order. Delivery is suspended
 * while the reader is on hold.
 */
export class FrameReader<H> {
  readonly #stream: Stream
  readonly #init: FrameReaderInit<H>
  readonly #pieces: Uint8Array[] = []
  #buffered = 0
  #smallRun = 0
  #current: CurrentFrame<H> | undefined
  #headerBytes = -1
  #bodyBytes = 0
  #held = false
  /** Number of frames delivered since the reader last yielded to the event loop. */
  #turnFrames = 0
  #yielding = false
  #paused = false
  #parsing = false
  #ended = false
  #done = false
  #failed = false
  #received = 0

  constructor(stream: Stream, init: FrameReaderInit<H>) {
    this.#stream = stream
    this.#init = init
    stream.addEventListener('message', (event) => this.#onData(event.data))
    stream.addEventListener('end', () => {
      // An abort also fires `end`. The `close` event that follows carries the reason.
      if (stream.status !== 'aborted' && stream.status !== 'reset') this.#onEnd()
    })
    stream.addEventListener('close', (event) => {
      if (event.error === undefined) this.#onEnd()
      this.#fail(closedError(event.error))
    })
    if (stream.readableEnded) queueMicrotask(() => this.#onEnd())
  }

  /**
   * Number of bytes received so far. It stops growing if a peer stalls in the middle of a frame.
   */
  get receivedBytes(): number {
    return this.#received
  }

  /** Whether a frame has been partially received. */
  get midFrame(): boolean {
    return this.#isInFrame || (!this.#isOnHold && this.#buffered > 0)
  }

  get #isInFrame(): boolean {
    return this.#current !== undefined || this.#headerBytes >= 0
  }

  get #isOnHold(): boolean {
    return this.#held || this.#yielding
  }

  #yieldTurn(): void {
    this.#turnFrames = 0
    this.#yielding = true
    setImmediate(() => {
      this.#yielding = false
      this.#parse()
    })
  }

  /**
   * Suspends delivery before the next frame, which applies backpressure to the sender. A frame that
   * has already started is still completed.
   */
  hold(): void {
    this.#held = true
  }

  /** Resumes delivery after `hold`, starting with the frames that arrived in the meantime. */
  release(): void {
    if (!this.#held) return
    this.#held = false
    this.#parse()
  }

  #onData(data: Uint8Array | Uint8ArrayList): void {
    if (this.#done) return
    this.#received += data.byteLength
    this.#buffered += data.byteLength
    if (data instanceof Uint8Array) this.#append(data)
    else for (const piece of data) this.#append(piece)
    this.#parse()
  }

  #append(piece: Uint8Array): void {
    this.#pieces.push(piece)
    if (piece.byteLength >= SMALL_PIECE_BYTES) {
      this.#smallRun = 0
      return
    }
    this.#smallRun++
    if (this.#smallRun < SMALL_PIECES_MAX) return
    const run = this.#pieces.splice(this.#pieces.length - this.#smallRun, this.#smallRun)
    this.#pieces.push(Buffer.concat(run))
    this.#smallRun = 0
  }

  #parse(): void {
    // Resuming the stream synchronously delivers its buffered data, which calls this method again.
    if (this.#parsing || this.#done) return
    this.#parsing = true
    try {
      do {
        while (!this.#done && (!this.#isOnHold || this.#isInFrame) && this.#step()) {}
      } while (this.#adjustFlow())
    } catch (error) {
      this.#fail(toDpsError(error))
    } finally {
      this.#parsing = false
    }
    this.#finish()
  }

  /**
   * Parses the next frame from the buffer and delivers it.
   *
   * @returns false if more bytes are needed
   */
  #step(): boolean {
    if (this.#current === undefined) {
      if (this.#headerBytes < 0 && !this.#readPrefix()) return false
      if (this.#buffered < this.#headerBytes) return false
      const bytes = this.#takeBytes(this.#headerBytes)
      this.#headerBytes = -1
      const { header, body } = this.#init.onHeader(bytes, this.#bodyBytes)
      this.#current = {
        header,
        bodyBytes: this.#bodyBytes,
        writtenBytes: 0,
        sink: body === 'keep' ? undefined : body === 'drop' ? NO_SINK : body,
      }
    }
    const current = this.#current
    const { sink, bodyBytes } = current
    const list = new Uint8ArrayList()
    if (sink === undefined) {
      if (this.#buffered < bodyBytes) return false
      if (bodyBytes > 0) list.appendAll(this.#take(bodyBytes))
    } else {
      const count = Math.min(bodyBytes - current.writtenBytes, this.#buffered)
      for (const piece of this.#take(count)) {
        if (sink.into) copyBytes(sink.into, piece, current.writtenBytes)
        current.writtenBytes += piece.byteLength
      }
      if (current.writtenBytes < bodyBytes) return false
    }
    this.#current = undefined
    if (++this.#turnFrames >= FRAMES_PER_TURN) this.#yieldTurn()
    this.#init.onFrame(current.header, list, bodyBytes)
    return true
  }

  #readPrefix(): boolean {
    if (this.#buffered < FRAME_PREFIX_BYTES) return false
    const prefix = this.#takeBytes(FRAME_PREFIX_BYTES)
    const view = new DataView(prefix.buffer, prefix.byteOffset, prefix.byteLength)
    const headerBytes = view.getUint32(0)
    const bodyBytes = view.getUint32(4)
    const { headerBytesMax, bodyBytesMax } = this.#init
    if (headerBytes === 0 || headerBytes > headerBytesMax) {
      throw brokenFrame(
        `invalid header size of ${headerBytes} bytes; the limit is ${headerBytesMax}`,
      )
    }
    if (bodyBytes > bodyBytesMax) {
      throw brokenFrame(`a body of ${bodyBytes} bytes exceeds the limit of ${bodyBytesMax}`)
    }
    this.#headerBytes = headerBytes
    this.#bodyBytes = bodyBytes
    return true
  }

  /**
   * Removes the first `count` bytes from the buffer and returns them as views of the network
   * buffers, without copying.
   */
  #take(count: number): Uint8Array[] {
    const taken: Uint8Array[] = []
    let rest = count
    let used = 0
    while (rest > 0) {
      const piece = this.#pieces[used]!
      if (piece.byteLength <= rest) {
        taken.push(piece)
        rest -= piece.byteLength
        used++
      } else {
        taken.push(piece.subarray(0, rest))
        this.#pieces[used] = piece.subarray(rest)
        rest = 0
      }
    }
    this.#pieces.splice(0, used)
    this.#buffered -= count
    this.#smallRun = Math.min(this.#smallRun, this.#pieces.length)
    return taken
  }

  #takeBytes(count: number): Uint8Array {
    const pieces = this.#take(count)
    return pieces.length === 1 ? pieces[0]! : Buffer.concat(pieces)
  }

  /**
   * Pauses or resumes the stream, depending on the hold state and the number of buffered bytes.
   *
   * @returns true if resuming delivered more data to parse
   */
  #adjustFlow(): boolean {
    if (this.#done || !readable(this.#stream)) return false
    const isOnHold = this.#isOnHold && !this.#isInFrame
    if (isOnHold && !this.#paused && this.#buffered >= READ_PAUSE_BYTES) {
      this.#paused = true
      this.#stream.pause()
    } else if (this.#paused && (!isOnHold || this.#buffered < READ_RESUME_BYTES)) {
      this.#paused = false
      const before = this.#received
      this.#stream.resume()
      return this.#received !== before
    }
    return false
  }

  #onEnd(): void {
    this.#ended = true
    this.#finish()
  }

  /** Reports the end of the stream once all buffered frames have been delivered. */
  #finish(): void {
    if (!this.#ended || this.#done || this.#parsing) return
    if (this.#isOnHold && !this.#isInFrame && this.#buffered > 0) return
    if (this.midFrame) {
      this.#fail(brokenFrame('the stream ended in the middle of a frame'))
      return
    }
    this.#done = true
    this.#init.onEnd()
  }

  #fail(error: DpsError): void {
    if (this.#failed) return
    this.#failed = true
    this.#done = true
    this.#pieces.length = 0
    this.#buffered = 0
    this.#init.onError(error)
  }
}

function readable(stream: Stream): boolean {
  return stream.readStatus === 'readable' || stream.readStatus === 'paused'
}

/**
 * Creates the error for a malformed frame. The code INVALID_ARGUMENT distinguishes it from a lost
 * stream, which is UNAVAILABLE.
 */
function brokenFrame(what: string): DpsError {
  return new DpsError('INVALID_ARGUMENT', `frame: ${what}`)
}

function closedError(cause: unknown): DpsError {
  return new DpsError('UNAVAILABLE', 'the stream was closed', cause === undefined ? {} : { cause })
}
