/** A libp2p stream in the form of a socket, so that the HTTP client and server of Node.js can use it. */
import { Duplex } from 'node:stream'
import type { Stream } from '@libp2p/interface'
import { Uint8ArrayList } from 'uint8arraylist'
import { DpsError, doneWith, handOver } from '../../base/index.js'
import { sendWindowOf } from './send-window.js'

/** More than one packet of noise, so that a reader that keeps up never pauses the stream. */
const BUFFER_BYTES = 256 * 1024

/**
 * Has back-pressure in both directions, and shares the `SendWindow` of its connection. A reset by the peer ends the readable side after the bytes that have
 * arrived, so the protocol on top must notice an incomplete message by itself.
 */
export class StreamSocket extends Duplex {
  /** Grows with each byte in either direction. */
  trafficBytes = 0
  #stream: Stream | undefined
  readonly #opening: Promise<Stream>
  #isFull = false
  /** Ends the write that waits for the peer. */
  #onSent: ((error?: Error) => void) | undefined
  /** The rest of that write, which the stream has not got yet. */
  #unsent = new Uint8ArrayList()
  /** Set while that write waits for the window. */
  #withdraw: (() => void) | undefined

  /** @param stream if the promise rejects, the socket is destroyed with its error */
  constructor(stream: Stream | Promise<Stream>) {
    super({ allowHalfOpen: false, highWaterMark: BUFFER_BYTES })
    this.#opening = Promise.resolve(stream)
    this.#opening.then(
      (opened) => this.#attach(opened),
      (error) => this.destroy(error),
    )
    // The `close` event follows. Without a listener, an error would end the process.
    this.on('error', () => {})
  }

  /** Whether a buffer may be freed when its write has ended. True for yamux, but QUIC reads the buffer later. */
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
    // A stream dispatches this inside its send loop, which ignores data that is sent from there.
    stream.addEventListener('idle', () => queueMicrotask(() => this.#goOn(stream)))
    stream.addEventListener('close', () => {
      if (stream.status === 'aborted') this.destroy(closedError())
      else if (stream.writeBufferLength + this.#unsent.length > 0) this.#endWrite(closedError())
    })
  }

  #deliver(stream: Stream, piece: Uint8Array): void {
    if (this.push(piece) || this.#isFull) return
    this.#isFull = true
    // A stream that is paused while it is being resumed would let the peer go on sending.
    queueMicrotask(() => {
      if (this.#isFull && stream.readStatus === 'readable') stream.pause()
    })
  }

  override _read(): void {
    this.#isFull = false
    if (this.#stream?.readStatus === 'paused') this.#stream.resume()
  }

  override _writev(chunks: { chunk: Buffer }[], done: (error?: Error) => void): void {
    // The caller may free its buffers after `done`. The muxer has encrypted or copied what it has taken by then.
    this.#unsent.appendAll(chunks.map(({ chunk }) => chunk))
    this.#onSent = done
    if (this.#stream !== undefined) this.#goOn(this.#stream)
    else this.#opening.then((stream) => this.#goOn(stream), ignore)
  }

  /** Sends the next slice of the current write, or ends it, once the stream has passed on all earlier bytes. */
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

  /** @returns the number of bytes that it has sent */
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

  override _final(done: () => void): void {
    this.#opening
      .then((stream) => stream.close())
      .then(
        () => done(),
        () => done(),
      )
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.#unsent = new Uint8ArrayList()
    this.#withdraw?.()
    try {
      // The reset follows the bytes that were sent. Does nothing if both sides have closed.
      this.#stream?.abort(closedError())
    } finally {
      done(error)
    }
  }

  /** Destroys the socket now, but tells the peer only after this time. */
  destroyQuietly(resetAfterMs: number): void {
    const stream = this.#stream
    this.#stream = undefined
    this.destroy()
    setTimeout(() => stream?.abort(closedError()), resetAfterMs).unref()
  }

  destroySoon(): void {
    this.end(() => this.destroy())
  }

  // The connection below the stream has its own timeouts and keeps the process alive.
  readonly setTimeout = () => this
  readonly setKeepAlive = () => this
  readonly setNoDelay = () => this
  readonly ref = () => this
  readonly unref = () => this
}

/** A frame has up to 32 pieces. One copy costs less than passing each of them through all readers. */
function joined(pieces: Uint8Array[]): Uint8Array {
  if (pieces.length === 1) return pieces[0]!
  const bytes = Buffer.concat(pieces)
  // The bytes before a piece would be those of other streams.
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
