/**
 * Adapts a libp2p stream to the socket interface, so that the Node.js HTTP client and server can
 * use it.
 */
import { Duplex } from 'node:stream'
import type { Stream } from '@libp2p/interface'
import { Uint8ArrayList } from 'uint8arraylist'
import { DpsError, doneWith, handOver } from '../../base/index.js'
import { sendWindowOf } from '../workarounds/yamux-send-window.js'

/**
 * The socket's high-water mark. It is larger than one Noise packet, so that a reader that keeps up
 * never pauses the stream.
 */
const BUFFER_BYTES = 256 * 1024

/**
 * A Node.js socket backed by a libp2p stream. It applies backpressure in both directions and shares
 * the `SendWindow` of its connection. If the peer resets the stream, the readable side simply ends
 * after the bytes that have arrived, so the protocol on top must detect truncated messages itself.
 */
export class StreamSocket extends Duplex {
  /** Total number of bytes sent and received. */
  trafficBytes = 0
  #stream: Stream | undefined
  readonly #opening: Promise<Stream>
  #isFull = false
  /** The completion callback of the pending write. */
  #onSent: ((error?: Error) => void) | undefined
  /** The part of the pending write that has not been passed to the stream yet. */
  #unsent = new Uint8ArrayList()
  /** Cancels the pending write's wait for the send window. Set only while it is waiting. */
  #withdraw: (() => void) | undefined

  /**
   * Wraps a stream, which may still be opening.
   *
   * @param stream the stream or a promise for it. If the promise rejects, the socket is destroyed
   *   with its error
   */
  constructor(stream: Stream | Promise<Stream>) {
    super({ allowHalfOpen: false, highWaterMark: BUFFER_BYTES })
    this.#opening = Promise.resolve(stream)
    this.#opening.then(
      (opened) => this.#attach(opened),
      (error) => this.destroy(error),
    )
    // Without a listener, an error would crash the process. A `close` event follows anyway.
    this.on('error', () => {})
  }

  /**
   * Whether a buffer may be freed as soon as its write has completed. This is true for yamux, but
   * not for QUIC, which reads the buffer later.
   */
  get keepsNoWrites(): boolean {
    return this.#stream !== undefined && sendWindowOf(this.#stream) !== undefined
  }

  #attach(stream: Stream): void {
    if (this.destroyed || stream.status !== 'open') {
      stream.abort(closedError())
      this.destroy(closedError())
      return
    }
    this.#stream = stream
    stream.addEventListener('message', ({ data }) => {
      this.trafficBytes += data.byteLength
      this.#deliver(stream, data instanceof Uint8Array ? data : joined([...data]))
    })
    stream.addEventListener('end', () => this.push(null))
    if (stream.readableEnded) this.push(null)
    // The stream dispatches this event inside its send loop, which ignores data sent from there, so
    // defer to a microtask.
    stream.addEventListener('idle', () => queueMicrotask(() => this.#goOn(stream)))
    stream.addEventListener('close', () => {
      if (stream.status === 'aborted') this.destroy(closedError())
      else if (stream.writeBufferLength + this.#unsent.length > 0) this.#endWrite(closedError())
    })
  }

  #deliver(stream: Stream, piece: Uint8Array): void {
    if (this.push(piece) || this.#isFull) return
    this.#isFull = true
    // Defer the pause, because pausing a stream while it is being resumed would let the peer keep
    // sending.
    queueMicrotask(() => {
      if (this.#isFull && stream.readStatus === 'readable') stream.pause()
    })
  }

  /** Resumes the underlying stream when the consumer wants more data. */
  override _read(): void {
    this.#isFull = false
    if (this.#stream?.readStatus === 'paused') this.#stream.resume()
  }

  /**
   * Sends the buffered chunks through the send window, and calls `done` once the stream has passed
   * all of them on.
   */
  override _writev(chunks: { chunk: Buffer }[], done: (error?: Error) => void): void {
    // The caller may free its buffers after `done`. By then, the muxer has encrypted or copied the
    // data.
    this.#unsent.appendAll(chunks.map(({ chunk }) => chunk))
    this.#onSent = done
    if (this.#stream !== undefined) this.#goOn(this.#stream)
    else this.#opening.then((stream) => this.#goOn(stream), ignore)
  }

  /**
   * Sends the next piece of the pending write, or completes the write if nothing is left. Does
   * nothing until the stream has flushed all earlier bytes.
   */
  #goOn(stream: Stream): void {
    if (this.#withdraw || stream.writeBufferLength > 0) return
    if (this.#unsent.length === 0) {
      this.#endWrite()
      return
    }
    const send = (maxBytes: number) => this.#send(stream, maxBytes)
    const window = sendWindowOf(stream)
    this.#withdraw = () => window?.withdraw(send)
    if (window) window.request(this.#unsent.length, send)
    else send(Infinity)
  }

  /**
   * Sends up to `maxBytes` of the pending write.
   *
   * @returns the number of bytes sent
   */
  #send(stream: Stream, maxBytes: number): number {
    const length = Math.min(maxBytes, this.#unsent.length)
    const slice = this.#unsent.sublist(0, length)
    this.#unsent.consume(length)
    this.#withdraw = undefined
    try {
      stream.send(slice)
    } catch (cause) {
      this.#endWrite(closedError(cause))
      return 0
    }
    this.trafficBytes += length
    queueMicrotask(() => this.#goOn(stream))
    return length
  }

  #endWrite(error?: Error): void {
    this.#unsent = new Uint8ArrayList()
    const done = this.#onSent
    this.#onSent = undefined
    done?.(error)
  }

  /** Closes the write side of the stream, ignoring any errors. */
  override _final(done: () => void): void {
    this.#opening
      .then((stream) => stream.close())
      .then(
        () => done(),
        () => done(),
      )
  }

  /** Discards unsent data and resets the stream. */
  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.#unsent = new Uint8ArrayList()
    this.#withdraw?.()
    try {
      // The reset is delivered after the bytes already sent. It does nothing if both sides have
      // closed.
      this.#stream?.abort(closedError())
    } finally {
      done(error)
    }
  }

  /** Destroys the socket immediately, but delays resetting the peer's stream by `resetAfterMs`. */
  destroyQuietly(resetAfterMs: number): void {
    const stream = this.#stream
    this.#stream = undefined
    this.destroy()
    setTimeout(() => stream?.abort(closedError()), resetAfterMs).unref()
  }

  /** Destroys the socket after all pending data has been written, like `net.Socket.destroySoon`. */
  destroySoon(): void {
    this.end(() => this.destroy())
  }

  // These socket methods are no-ops, because the underlying connection has its own timeouts and
  // keeps the process alive.
  readonly setTimeout = () => this
  readonly setKeepAlive = () => this
  readonly setNoDelay = () => this
  readonly ref = () => this
  readonly unref = () => this
}

/**
 * Concatenates the pieces of a frame. A frame has up to 32 pieces, and one copy costs less than
 * passing each piece through all readers.
 */
function joined(pieces: Uint8Array[]): Uint8Array {
  if (pieces.length === 1) return pieces[0]!
  const bytes = Buffer.concat(pieces)
  // Only release pieces that start their buffer, because any bytes before a piece belong to other
  // streams.
  for (const piece of pieces) if (piece.byteOffset === 0) doneWith(piece)
  handOver(bytes)
  return bytes
}

function ignore(): void {}

function closedError(cause?: unknown): DpsError {
  return new DpsError('UNAVAILABLE', 'the connection to the node was closed', {
    reason: 'NODE_UNREACHABLE',
    cause,
  })
}
