/** A single HTTP upload, which sends the request body while the response is being received. */
import type { ClientRequest, IncomingMessage } from 'node:http'
import {
  HEARTBEAT_PART,
  UPLOAD_HEARTBEAT_MS,
  UPLOAD_IDLE_TIMEOUT_MS,
} from '../api-protocol/index.js'
import { DpsError } from '../base/index.js'
import { connectionClosed } from './response-stream.js'

// Allowing this much unsent data keeps a write in flight while the next piece is read from the
// source.
const UNSENT_BYTES_MAX = 4 * 1024 * 1024

/**
 * Streams a source into an HTTP request with backpressure. If the source fails, it aborts the
 * request so that the node stores nothing.
 */
export class UploadRequest {
  readonly #message: ClientRequest
  readonly #response: Promise<IncomingMessage>
  readonly #iterator: AsyncIterator<Uint8Array>
  #unsentBytes = 0
  #wake: (() => void) | undefined
  /** True once no more data needs to be read from the source. */
  #over = false
  #sourceError: unknown
  readonly #watch: NodeJS.Timeout | undefined
  #waitsForSource = false
  /**
   * Number of consecutive heartbeat intervals without activity. Intervals are counted instead of
   * measuring elapsed time, so that a computer that was busy or asleep can read pending data before
   * it times out.
   */
  #silentBeats = 0

  /**
   * Starts sending `source` as the body of `message`.
   *
   * @param hasDraft true for a resumable upload, in which the source yields encoded parts, both
   *   sides send heartbeats, and an idle timeout aborts the request
   */
  constructor(message: ClientRequest, source: AsyncIterable<Uint8Array>, hasDraft = false) {
    if (hasDraft) this.#watch = setInterval(() => this.#beat(), UPLOAD_HEARTBEAT_MS).unref()
    this.#message = message
    this.#response = new Promise((resolve, reject) => {
      message.once('response', resolve)
      message.on('error', reject)
      message.once('close', () => {
        reject(connectionClosed())
        this.#finish()
      })
    })
    // The upload may be closed before its response is awaited, and an unhandled rejection would
    // crash the process.
    this.#response.catch(() => {})
    this.#iterator = source[Symbol.asyncIterator]()
    void this.#pump()
  }

  /**
   * The error that the source threw, or the idle timeout error. If it is set, it is the root cause
   * of any later error.
   */
  get sourceError(): unknown {
    return this.#sourceError
  }

  /** Waits for the response headers. Rejects if the request fails or is closed first. */
  response(): Promise<IncomingMessage> {
    return this.#response
  }

  /** Resets the idle timeout. Call this whenever data arrives from the node. */
  resetIdleTimeout(): void {
    this.#silentBeats = 0
  }

  #beat(): void {
    if (++this.#silentBeats * UPLOAD_HEARTBEAT_MS > UPLOAD_IDLE_TIMEOUT_MS) {
      this.#sourceError ??= idleTimeoutError()
      this.#message.destroy()
    } else if (this.#waitsForSource && !this.#over) this.#message.write(HEARTBEAT_PART)
  }

  /** Stops reading the source, and aborts the request unless it has been sent completely. */
  async close(): Promise<void> {
    clearInterval(this.#watch)
    this.#finish()
    if (!this.#message.writableFinished) this.#message.destroy()
    // Don't await this, because a source that is waiting for input, such as a terminal, may never
    // finish.
    this.#iterator.return?.()?.catch(() => {})
  }

  #finish(): void {
    this.#over = true
    this.#wake?.()
  }

  async #pump(): Promise<void> {
    try {
      for (;;) {
        this.#waitsForSource = true
        const { done, value } = await this.#iterator.next()
        this.#waitsForSource = false
        if (this.#over) return
        if (done) break
        await this.#write(value)
        if (this.#over) return
      }
      this.#message.end()
    } catch (error) {
      if (this.#over) return
      this.#sourceError = error
      // The request ends without the final HTTP chunk, so the node publishes nothing.
      this.#message.destroy()
    }
  }

  #write(piece: Uint8Array): Promise<void> | undefined {
    const { byteLength } = piece
    this.#unsentBytes += byteLength
    this.#message.write(piece, () => {
      // A completed write counts as activity, because a proxy may buffer the whole body before
      // forwarding anything.
      this.resetIdleTimeout()
      this.#unsentBytes -= byteLength
      if (this.#unsentBytes < UNSENT_BYTES_MAX) this.#wake?.()
    })
    if (this.#unsentBytes < UNSENT_BYTES_MAX) return undefined
    return new Promise((resolve) => {
      this.#wake = () => {
        this.#wake = undefined
        resolve()
      }
    })
  }
}

/** Creates the error for an upload whose node has not responded within the idle timeout. */
export function idleTimeoutError(): DpsError {
  const message = `the node has not responded for ${UPLOAD_IDLE_TIMEOUT_MS / 1000} seconds`
  return new DpsError('UNAVAILABLE', message, { reason: 'NODE_UNREACHABLE' })
}
