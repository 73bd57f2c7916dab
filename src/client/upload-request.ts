/** One running upload: sends the body while the answer is being received. */
import type { ClientRequest, IncomingMessage } from 'node:http'
import { DpsError } from '../base/index.js'
import { HEARTBEAT_PART, UPLOAD_HEARTBEAT_MS, UPLOAD_SILENCE_MS } from '../contract/index.js'
import { connectionClosed } from './answer-stream.js'

// One write is in flight while the next piece is read from the source.
const UNSENT_BYTES_MAX = 4 * 1024 * 1024

export class UploadRequest {
  readonly #message: ClientRequest
  readonly #response: Promise<IncomingMessage>
  readonly #iterator: AsyncIterator<Uint8Array>
  #unsentBytes = 0
  #wake: (() => void) | undefined
  /** True when no more of the source is needed. */
  #over = false
  #sourceError: unknown
  readonly #watch: NodeJS.Timeout | undefined
  #waitsForSource = false
  /** Counted and not timed, so a computer that was busy or asleep first reads what has arrived. */
  #silentBeats = 0

  /** @param hasDraft true: the source has encoded parts, both sides send heartbeats, and silence ends the request */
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
    // The upload may be closed before its response is awaited. An unhandled rejection would end
    // the process.
    this.#response.catch(() => {})
    this.#iterator = source[Symbol.asyncIterator]()
    void this.#pump()
  }

  /** The error that the source threw, or that of the node's silence. It explains all later errors. */
  get sourceError(): unknown {
    return this.#sourceError
  }

  response(): Promise<IncomingMessage> {
    return this.#response
  }

  /** Call it when something has arrived from the node. */
  heard(): void {
    this.#silentBeats = 0
  }

  #beat(): void {
    if (++this.#silentBeats * UPLOAD_HEARTBEAT_MS > UPLOAD_SILENCE_MS) {
      this.#sourceError ??= silentNode()
      this.#message.destroy()
    } else if (this.#waitsForSource && !this.#over) this.#message.write(HEARTBEAT_PART)
  }

  /** Stops reading the source, and breaks off the request unless it was sent completely. */
  async close(): Promise<void> {
    clearInterval(this.#watch)
    this.#finish()
    if (!this.#message.writableFinished) this.#message.destroy()
    // Not awaited, because a source that waits for input (a terminal) may never answer.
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
      // The request ends without its last chunk, so the node publishes nothing.
      this.#message.destroy()
    }
  }

  #write(piece: Uint8Array): Promise<void> | undefined {
    const { byteLength } = piece
    this.#unsentBytes += byteLength
    this.#message.write(piece, () => {
      // A proxy may take the whole body before it passes on anything.
      this.heard()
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

export function silentNode(): DpsError {
  const message = `the node has not answered for ${UPLOAD_SILENCE_MS / 1000} seconds`
  return new DpsError('UNAVAILABLE', message, { reason: 'NODE_UNREACHABLE' })
}
