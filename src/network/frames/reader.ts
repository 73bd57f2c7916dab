/**
 * Frames on a long-lived libp2p stream.
 *
 *     u32 big-endian header length | u32 big-endian body length | header | raw body
 *
 * Frames have back-pressure in both directions. A reader on hold pauses the stream,
 * so the sender's yamux window runs empty. The writer hands over a frame only while the stream's
 * own queue is short. Neither side copies a body.
 */
import type { Stream } from '@libp2p/interface'
import { Uint8ArrayList } from 'uint8arraylist'
import { copyBytes, DpsError, toDpsError } from '../../base/index.js'

export const FRAME_PREFIX_BYTES = 8

// A reader on hold buffers what arrives before the sender's window is empty. The limit is high
// enough that data still flows after a short hold, and far below 4 MiB, at which libp2p resets the
// stream.
const READ_PAUSE_BYTES = 2 * 1024 * 1024
const READ_RESUME_BYTES = 1024 * 1024

// If a peer sends one-byte packets, each byte of a frame would keep an object and a whole network
// buffer in memory. So runs of small pieces are merged.
const SMALL_PIECE_BYTES = 1024
const SMALL_PIECES_MAX = 64

// A packet may hold thousands of small frames. After this many, the reader lets the event loop
// serve the other peers first.
const FRAMES_PER_TURN = 256

export interface FrameLimits {
  headerBytesMax: number
  bodyBytesMax: number
}

/**
 * Receives a body as it arrives. No network buffers are kept until the frame is complete: at full
 * speed, their garbage collection would cost more than copying the bytes.
 */
export interface BodySink {
  /**
   * At least as long as the body. If it is set to `undefined`, the rest of the body is discarded.
   */
  into: Uint8Array | undefined
}

export interface FrameReaderInit<H> extends FrameLimits {
  /** Decodes and checks a header before its body is read. If it throws, the stream ends. */
  onHeader(header: Uint8Array, bodyBytes: number): { header: H; body: 'keep' | 'drop' | BodySink }
  /**
   * Called for each complete frame. `body` is empty if it was dropped or went to a sink;
   * `bodyBytes` is its length in any case. If this throws, the stream ends.
   */
  onFrame(header: H, body: Uint8ArrayList, bodyBytes: number): void
  /** The peer closed its side after a complete frame. Our side can still write. */
  onEnd(): void
  /** The stream can't be used any more: a broken frame, a reset, or closed. Called at most once. */
  onError(error: DpsError): void
}

interface CurrentFrame<H> {
  header: H
  bodyBytes: number
  /** Bytes of the body that were written to the sink. */
  writtenBytes: number
  sink: BodySink | undefined
}

const NO_SINK: BodySink = { into: undefined }

/** Cuts a stream into frames. Hands them out in order and synchronously, except while on hold. */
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
  /** Frames handed out since the event loop last served other work. */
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
      // An abort fires `end` too. The `close` event that follows has the reason.
      if (stream.status !== 'aborted' && stream.status !== 'reset') this.#onEnd()
    })
    stream.addEventListener('close', (event) => {
      if (event.error === undefined) this.#onEnd()
      this.#fail(closedError(event.error))
    })
    if (stream.readableEnded) queueMicrotask(() => this.#onEnd())
  }

  /** Bytes received so far. It stays the same while a peer stalls inside a frame. */
  get receivedBytes(): number {
    return this.#received
  }

  /** Whether only a part of a frame has arrived. */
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
   * Pauses before the next frame; a frame that has begun is still completed. The sender has to
   * wait.
   */
  hold(): void {
    this.#held = true
  }

  /** Ends a `hold`, and hands out the frames that have arrived meanwhile. */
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

  /** Takes the next frame from the buffer. @returns false if more bytes are needed */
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
      throw brokenFrame(`a header of ${headerBytes} bytes; at most ${headerBytesMax}`)
    }
    if (bodyBytes > bodyBytesMax) {
      throw brokenFrame(`a body of ${bodyBytes} bytes; at most ${bodyBytesMax}`)
    }
    this.#headerBytes = headerBytes
    this.#bodyBytes = bodyBytes
    return true
  }

  /**
   * Removes the first `count` bytes from the buffer. Returns views on the network's own buffers.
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

  /** Pauses or resumes the stream. @returns true if resuming delivered more data to parse */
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

  /** Reports the end of the stream, after all buffered frames were handed out. */
  #finish(): void {
    if (!this.#ended || this.#done || this.#parsing) return
    if (this.#isOnHold && !this.#isInFrame && this.#buffered > 0) return
    if (this.midFrame) {
      this.#fail(brokenFrame('the stream ended inside a frame'))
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
 * The peer broke the format. INVALID_ARGUMENT distinguishes this from a lost stream (UNAVAILABLE).
 */
function brokenFrame(what: string): DpsError {
  return new DpsError('INVALID_ARGUMENT', `frame: ${what}`)
}

function closedError(cause: unknown): DpsError {
  return new DpsError('UNAVAILABLE', 'the stream was closed', cause === undefined ? {} : { cause })
}
