/**
 * Reads and writes HTTP bodies with limited memory, and without an event-loop turn for each
 * piece.
 */

import { Socket } from 'node:net'
import { type AbortOptions, DpsError, StreamPieces } from '../../base/index.js'
import { MAX_CHUNK_BYTES } from '../../content/index.js'
import { StreamSocket } from '../../network/index.js'
import type { CallMemory } from '../limits/budget.js'
import { type HttpRequest, type HttpResponse, isClosed } from './http.js'

// The same for writing: one write is in flight while the next piece is read from disk.
const WRITE_BYTES_MAX = 4 * 1024 * 1024
const WRITE_BYTES_RESUME = 2 * 1024 * 1024
const WRITE_BYTES_MIN = 16 * 1024
/** Reserved for a download at least: a piece that is sent and one that is read. */
const DOWNLOAD_BYTES_MIN = 512 * 1024

/** Reads the body of a request. Throws CANCELLED when the client disconnects before its end. */
export function requestBody(request: HttpRequest): StreamPieces {
  const closedError = (cause?: unknown) =>
    new DpsError('CANCELLED', 'the client disconnected during the upload', { cause })
  // A stream of HTTP/2 that was reset emits `end` like a complete one.
  const whole = () => ('stream' in request ? !request.stream.closed : request.complete)
  return new StreamPieces(request, {
    closedError,
    checkEnd: () => (whole() ? undefined : closedError()),
  })
}

/**
 * Waits until there is memory for sending a content. The size of its chunks is known only when the first one is here.
 *
 * @returns corrects the reservation. Call it with each piece
 */
export async function roomFor(
  { sizeBytes }: { sizeBytes: number },
  { memory, options }: { memory: CallMemory; options: AbortOptions },
): Promise<(piece: Uint8Array) => void> {
  let keptBytes = Math.max(memory.reservedBytes, Math.min(sizeBytes, DOWNLOAD_BYTES_MIN))
  await memory.reserveAnswer(Math.min(sizeBytes, MAX_CHUNK_BYTES), options)
  return (piece) => {
    // A piece keeps its whole chunk in memory.
    keptBytes = Math.max(keptBytes, Math.min(piece.buffer.byteLength, sizeBytes, MAX_CHUNK_BYTES))
    memory.setReserved(keptBytes)
  }
}

/** Writes pieces to a response. A few MiB may wait to be sent while there is plenty of memory, otherwise one piece. */
export class ResponseWriter {
  readonly #response: HttpResponse
  readonly #memory: CallMemory
  /** Other transports may report a write while they still have its bytes in a queue. */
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
    // The `close` event reports errors too. Without an error listener, the error would end the
    // process.
    response.on('error', () => {})
  }

  /**
   * Writes a piece. Returns `undefined` when more can be written at once, which saves the caller
   * an event-loop turn, else a promise that resolves when there is space. `piece` must not change
   * until the response is sent. Rejects with CANCELLED when the client has disconnected, or with
   * the signal's reason.
   *
   * @param onSent called when nothing uses the piece any more, if this writer can know that
   */
  write(
    piece: Uint8Array,
    { signal }: AbortOptions = {},
    onSent?: () => void,
  ): Promise<void> | undefined {
    if (this.#closed) return Promise.reject(clientGone())
    // The answer may have been ended with an error already.
    if (signal?.aborted) return Promise.reject(signal.reason)
    const { byteLength } = piece
    this.#count(byteLength)
    const response = this.#response as NodeJS.WritableStream
    response.write(piece, (error) => {
      // Node.js 24 also calls this for a broken socket. If that made room, a source that never has to wait would go
      // on, and no other event of this process would be handled meanwhile, not even `close`.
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

/** Why a call ends when its client doesn't want the answer any more. */
export function clientGone(): DpsError {
  return new DpsError('CANCELLED', 'the client disconnected')
}

/** Reads a body into memory. @throws what `tooLong` returns, CANCELLED */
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

/** The most bytes that the body can have. Infinite if the client doesn't say. */
export function bodyBytesOf(request: HttpRequest): number {
  const { 'content-length': length, 'transfer-encoding': encoding } = request.headers
  if (length !== undefined) return Number(length)
  const hasBody = 'stream' in request ? !request.stream.endAfterHeaders : encoding !== undefined
  return hasBody ? Number.POSITIVE_INFINITY : 0
}

const SMALL_BYTES_MAX = 2048

/**
 * Reads a small JSON object that somebody without a token may send.
 *
 * @returns an empty object if the body is no JSON object
 * @throws INVALID_ARGUMENT if it is too long
 */
export async function smallJson(request: HttpRequest): Promise<Record<string, unknown>> {
  const tooLong = () => new DpsError('INVALID_ARGUMENT', 'api: the body is too long')
  const body = await wholeBody(request, SMALL_BYTES_MAX, tooLong)
  try {
    const value: unknown = JSON.parse(body.toString())
    return typeof value === 'object' && value !== null ? { ...value } : {}
  } catch {
    return {}
  }
}
