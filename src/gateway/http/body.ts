/**
 * Reads and writes HTTP bodies with bounded memory, and without yielding to the event loop for
 * every buffer.
 */

import { Socket } from 'node:net'
import { type AbortOptions, DpsError, StreamPieces } from '../../base/index.js'
import { MAX_CHUNK_BYTES } from '../../content/index.js'
import { StreamSocket } from '../../network/index.js'
import type { CallMemory } from '../limits/budget.js'
import { type HttpRequest, type HttpResponse, isClosed } from './http.js'

// High and low water marks for unsent response data. They keep one write in flight while the next
// buffer is read from disk.
const WRITE_BYTES_MAX = 4 * 1024 * 1024
const WRITE_BYTES_RESUME = 2 * 1024 * 1024
const WRITE_BYTES_MIN = 16 * 1024
/** Minimum memory reservation for a download: one buffer being sent and one being read. */
const DOWNLOAD_BYTES_MIN = 512 * 1024

/**
 * Returns a request's body as a stream of buffers. Reading it throws CANCELLED if the client
 * disconnects before the end.
 */
export function requestBody(request: HttpRequest): StreamPieces {
  const closedError = (cause?: unknown) =>
    new DpsError('CANCELLED', 'the client disconnected during the upload', { cause })
  // An HTTP/2 stream that was reset emits `end` just like a complete one.
  const whole = () => ('stream' in request ? !request.stream.closed : request.complete)
  return new StreamPieces(request, {
    closedError,
    checkEnd: () => (whole() ? undefined : closedError()),
  })
}

/**
 * Waits until memory has been reserved for sending a file. The reservation is an upper bound,
 * because the chunk size isn't known until the first chunk arrives.
 *
 * @returns a function that adjusts the reservation, which must be called with each buffer
 */
export async function reserveForDownload(
  { sizeBytes }: { sizeBytes: number },
  { memory, options }: { memory: CallMemory; options: AbortOptions },
): Promise<(piece: Uint8Array) => void> {
  let keptBytes = Math.max(memory.reservedBytes, Math.min(sizeBytes, DOWNLOAD_BYTES_MIN))
  await memory.reserveResponse(Math.min(sizeBytes, MAX_CHUNK_BYTES), options)
  return (piece) => {
    // A buffer keeps its whole underlying chunk in memory.
    keptBytes = Math.max(keptBytes, Math.min(piece.buffer.byteLength, sizeBytes, MAX_CHUNK_BYTES))
    memory.setReserved(keptBytes)
  }
}

/**
 * Writes buffers to a response with backpressure. It queues a few MiB while memory is plentiful,
 * and otherwise only one buffer.
 */
export class ResponseWriter {
  readonly #response: HttpResponse
  readonly #memory: CallMemory
  /**
   * Whether a buffer can be reused once its write callback has run. False for transports that may
   * report a write while its bytes are still queued.
   */
  readonly #ownsSocket: boolean
  #unsentBytes = 0
  #closed = false
  #wake: (() => void) | undefined

  constructor(response: HttpResponse, memory: CallMemory) {
    this.#memory = memory
    this.#response = response
    const socket: unknown = 'stream' in response ? undefined : response.socket
    this.#ownsSocket =
      socket instanceof Socket || (socket instanceof StreamSocket && socket.keepsNoWrites)
    this.#closed = isClosed(response)
    response.once('close', () => {
      this.#closed = true
      this.#wake?.()
    })
    // Errors are handled through the `close` event. Without a listener, an error would crash the
    // process.
    response.on('error', () => {})
  }

  /**
   * Writes a buffer, which must not be modified until the response has been sent. Returns
   * `undefined` if the caller can write more immediately, which saves an event loop tick, and
   * otherwise a promise that resolves when the queue has drained. Rejects with CANCELLED if the
   * client has disconnected, or with the signal's reason.
   *
   * @param onSent called when the buffer is no longer in use, if the transport lets this writer
   *   know that
   */
  write(
    piece: Uint8Array,
    { signal }: AbortOptions = {},
    onSent?: () => void,
  ): Promise<void> | undefined {
    if (this.#closed) return Promise.reject(clientGone())
    // The response may already have been ended with an error.
    if (signal?.aborted) return Promise.reject(signal.reason)
    const { byteLength } = piece
    this.#count(byteLength)
    const response = this.#response as NodeJS.WritableStream
    response.write(piece, (error) => {
      // Node.js 24 also calls this for a broken socket. If that freed queue space, a source that
      // never waits would keep writing and starve the event loop, so that not even `close` would be
      // handled.
      if (this.#closed || isClosed(this.#response)) return
      if (this.#ownsSocket && !error) onSent?.()
      this.#count(-byteLength)
      if (this.#unsentBytes <= (this.#memory.hasPlenty ? WRITE_BYTES_RESUME : 0)) this.#wake?.()
    })
    const bytesMax = this.#memory.hasPlenty ? WRITE_BYTES_MAX : WRITE_BYTES_MIN
    if (this.#unsentBytes < bytesMax) return undefined
    return new Promise((resolve, reject) => {
      const wake = () => {
        this.#wake = undefined
        signal?.removeEventListener('abort', wake)
        if (signal?.aborted) reject(signal.reason)
        else if (this.#closed) reject(clientGone())
        else resolve()
      }
      this.#wake = wake
      signal?.addEventListener('abort', wake, { once: true })
      if (signal?.aborted) wake()
    })
  }

  #count(bytes: number): void {
    this.#unsentBytes += bytes
    this.#memory.setUnsent(this.#unsentBytes)
  }
}

/**
 * Creates the CANCELLED error for a call whose client has disconnected or no longer wants the
 * response.
 */
export function clientGone(): DpsError {
  return new DpsError('CANCELLED', 'the client disconnected')
}

/**
 * Reads a whole request body into memory.
 *
 * @throws the error that `tooLong` returns if the body exceeds `bytesMax`
 * @throws CANCELLED if the client disconnects
 */
export async function wholeBody(
  request: HttpRequest,
  bytesMax: number,
  tooLong: () => DpsError,
): Promise<Buffer> {
  const pieces: Uint8Array[] = []
  let bytes = 0
  for await (const piece of requestBody(request)) {
    bytes += piece.byteLength
    if (bytes > bytesMax) throw tooLong()
    pieces.push(piece)
  }
  return Buffer.concat(pieces)
}

/**
 * Returns the maximum size of a request's body in bytes, or Infinity if the client sends a body
 * without declaring its length.
 */
export function bodyBytesOf(request: HttpRequest): number {
  const { 'content-length': length, 'transfer-encoding': encoding } = request.headers
  if (length !== undefined) return Number(length)
  const hasBody = 'stream' in request ? !request.stream.endAfterHeaders : encoding !== undefined
  return hasBody ? Number.POSITIVE_INFINITY : 0
}

const SMALL_BYTES_MAX = 2048

/**
 * Reads a small JSON object from a request that may be unauthenticated.
 *
 * @returns an empty object if the body is not a JSON object
 * @throws INVALID_ARGUMENT if the body is too large
 */
export async function smallJson(request: HttpRequest): Promise<Record<string, unknown>> {
  const tooLong = () => new DpsError('INVALID_ARGUMENT', 'api: the request body is too large')
  const body = await wholeBody(request, SMALL_BYTES_MAX, tooLong)
  try {
    const value: unknown = JSON.parse(body.toString())
    return typeof value === 'object' && value !== null ? { ...value } : {}
  } catch {
    return {}
  }
}
