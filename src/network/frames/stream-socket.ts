/** A libp2p stream in the form of a socket, so that the HTTP client and server of Node.js can use it. */
import { Duplex } from 'node:stream'
import type { Stream } from '@libp2p/interface'
import { DpsError } from '../../base/index.js'

/** More than one packet of noise, so that a reader that keeps up never pauses the stream. */
const BUFFER_BYTES = 256 * 1024

/**
 * Has back-pressure in both directions. A reset by the peer ends the readable side after the bytes that have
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

  #attach(stream: Stream): void {
    if (this.destroyed || stream.status !== 'open') {
      stream.abort(closedError())
      this.destroy(closedError())
      return
    }
    this.#stream = stream
    stream.addEventListener('message', ({ data }) => {
      this.trafficBytes += data.byteLength
      for (const piece of data instanceof Uint8Array ? [data] : data) this.#deliver(stream, piece)
    })
    stream.addEventListener('end', () => this.push(null))
    if (stream.readableEnded) this.push(null)
    // A stream dispatches this inside its send loop, which ignores data that is sent from there.
    stream.addEventListener('idle', () => queueMicrotask(() => this.#endWrite()))
    stream.addEventListener('close', () => {
      if (stream.status === 'aborted') this.destroy(closedError())
      else if (stream.writeBufferLength > 0) this.#endWrite(closedError())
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
    // Copied, because the caller may free its buffers after `done`, while the bytes still wait for the encryption.
    const bytes = Buffer.concat(chunks.map(({ chunk }) => chunk))
    this.trafficBytes += bytes.byteLength
    this.#onSent = done
    if (this.#stream !== undefined) this.#send(this.#stream, bytes)
    else this.#opening.then((stream) => this.#send(stream, bytes), ignore)
  }

  #send(stream: Stream, bytes: Buffer): void {
    try {
      stream.send(bytes)
      if (stream.writeBufferLength === 0) queueMicrotask(() => this.#endWrite())
    } catch (cause) {
      this.#endWrite(closedError(cause))
    }
  }

  #endWrite(error?: Error): void {
    // The event may be that of an earlier write.
    if (error === undefined && this.#stream?.writeBufferLength !== 0) return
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

function ignore(): void {}

function closedError(cause?: unknown): DpsError {
  return new DpsError('UNAVAILABLE', 'the connection to the node was closed', {
    reason: 'NODE_UNREACHABLE',
    cause,
  })
}
