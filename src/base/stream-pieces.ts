/** Reads a stream with limited memory. */
import type { Readable } from 'node:stream'

// Large enough that the socket is read (64 KiB each time) while the consumer is busy for a moment.
// When the buffer is full, TCP slows down the sender.
const READ_BYTES_MAX = 1024 * 1024
const READ_BYTES_RESUME = 512 * 1024

type Result = IteratorResult<Uint8Array, undefined>

export interface PiecesInit {
  /** Creates the error for a stream that closed or failed before its end. */
  closedError: (cause?: unknown) => Error
  /** Called at the end of the stream. Returns an error when the content is incomplete. */
  checkEnd?: () => Error | undefined
  /** Called when the consumer stops reading. */
  onReturn?: () => void
}

/**
 * Iterates over the pieces of a stream as they arrive from the socket, for one consumer. The
 * iterator of a Node.js stream needs an event-loop turn for each 64 KiB; this one returns at once
 * what has arrived.
 *
 * An incomplete body must never look complete: `next` rejects when the stream closes before its
 * end. `return` stops reading without destroying the stream.
 */
export class StreamPieces implements AsyncIterableIterator<Uint8Array> {
  readonly #stream: Readable
  readonly #init: PiecesInit
  #pieces: Uint8Array[] = []
  #at = 0
  /** Number of bytes in `#pieces` from `#at` on. */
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

  [Symbol.asyncIterator](): this {
    return this
  }

  /** Number of bytes that the consumer got. */
  get takenBytes(): number {
    return this.#takenBytes
  }

  /** Number of bytes that arrived from the stream. */
  get seenBytes(): number {
    return this.#takenBytes + this.#heldBytes
  }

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

  /** Only the first call has an effect. */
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
