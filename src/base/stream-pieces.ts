/** Reads a stream using a bounded amount of memory. */
import type { Readable } from 'node:stream'

// The buffer is large enough to keep reading from the socket (64 KiB at a time) while the consumer
// is briefly busy. Once it is full, TCP flow control slows down the sender.
const READ_BYTES_MAX = 1024 * 1024
const READ_BYTES_RESUME = 512 * 1024

type Result = IteratorResult<Uint8Array, undefined>

export interface PiecesInit {
  /** Creates the error to throw when the stream closes or fails prematurely. */
  closedError: (cause?: unknown) => Error
  /** Called when the stream ends. Returns an error if the data is incomplete. */
  checkEnd?: () => Error | undefined
  /** Called when the consumer stops reading. */
  onReturn?: () => void
}

/**
 * Lets a single consumer iterate over the pieces of a stream as they arrive from the socket. The
 * built-in iterator of a Node.js stream takes one event-loop turn per 64 KiB, whereas this one
 * returns buffered data immediately.
 *
 * A truncated body must never appear complete, so `next` rejects if the stream closes before its
 * end. `return` stops reading without destroying the stream.
 */
export class StreamPieces implements AsyncIterableIterator<Uint8Array> {
  readonly #stream: Readable
  readonly #init: PiecesInit
  #pieces: Uint8Array[] = []
  #at = 0
  /** Number of buffered bytes: the total length of `#pieces` from index `#at` onwards. */
  #heldBytes = 0
  #takenBytes = 0
  #ended = false
  #error: Error | undefined
  #waiting: { resolve(result: Result): void; reject(error: Error): void } | undefined

  constructor(stream: Readable, init: PiecesInit) {
    this.#stream = stream
    this.#init = init
    stream.on('data', this.#onData)
    stream.on('error', (cause) => this.#settle(init.closedError(cause)))
    stream.on('end', () => this.#settle(init.checkEnd?.()))
    stream.on('close', () => {
      if (!stream.readableEnded) this.#settle(init.closedError())
    })
    if (stream.destroyed && !stream.readableEnded) this.#settle(init.closedError(stream.errored))
  }

  /** Returns this object, so that it can be used in a `for await` loop. */
  [Symbol.asyncIterator](): this {
    return this
  }

  /** Number of bytes delivered to the consumer so far. */
  get takenBytes(): number {
    return this.#takenBytes
  }

  /** Number of bytes received from the stream so far, including those still buffered. */
  get seenBytes(): number {
    return this.#takenBytes + this.#heldBytes
  }

  /**
   * Returns the next piece, waiting for one if none is buffered. If the stream failed, rejects once
   * the buffered pieces have been consumed.
   */
  next(): Promise<Result> {
    const piece = this.#pieces[this.#at]
    if (piece !== undefined) {
      this.#take(piece)
      return Promise.resolve({ value: piece, done: false })
    }
    if (this.#error !== undefined) return Promise.reject(this.#error)
    if (this.#ended) return Promise.resolve({ value: undefined, done: true })
    return new Promise((resolve, reject) => {
      this.#waiting = { resolve, reject }
    })
  }

  /** Stops reading and discards the buffered pieces. The stream is paused, not destroyed. */
  return(): Promise<Result> {
    this.#stream.off('data', this.#onData)
    this.#stream.pause()
    this.#pieces = []
    this.#at = 0
    this.#ended = true
    this.#waiting?.resolve({ value: undefined, done: true })
    this.#waiting = undefined
    this.#init.onReturn?.()
    return Promise.resolve({ value: undefined, done: true })
  }

  #take(piece: Uint8Array): void {
    this.#at++
    this.#heldBytes -= piece.byteLength
    this.#takenBytes += piece.byteLength
    if (this.#at === this.#pieces.length) {
      this.#pieces = []
      this.#at = 0
    }
    if (this.#heldBytes <= READ_BYTES_RESUME && this.#stream.isPaused()) this.#stream.resume()
  }

  readonly #onData = (piece: Uint8Array): void => {
    const waiting = this.#waiting
    if (waiting !== undefined) {
      this.#waiting = undefined
      this.#takenBytes += piece.byteLength
      waiting.resolve({ value: piece, done: false })
      return
    }
    this.#pieces.push(piece)
    this.#heldBytes += piece.byteLength
    if (this.#heldBytes >= READ_BYTES_MAX) this.#stream.pause()
  }

  /**
   * Marks the stream as ended or failed, and wakes a waiting consumer. Only the first call has an
   * effect.
   */
  #settle(error?: Error): void {
    if (this.#ended) return
    this.#ended = true
    this.#error = error
    const waiting = this.#waiting
    this.#waiting = undefined
    if (error === undefined) waiting?.resolve({ value: undefined, done: true })
    else waiting?.reject(error)
  }
}
