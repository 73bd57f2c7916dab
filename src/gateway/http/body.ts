/**
 * Reads and writes HTTP bodies with limited memory, and without an event-loop turn for each
 * piece.
 */

import { type AbortOptions, DpsError, StreamPieces } from '../../base/index.js'
import { abortResponse, type HttpRequest, type HttpResponse, isClosed } from './http.js'

// The same for writing: one write is in flight while the next piece is read from disk.
const WRITE_BYTES_MAX = 4 * 1024 * 1024
const WRITE_BYTES_RESUME = 2 * 1024 * 1024
/** When so many bytes wait for all clients together, each answer keeps only one piece in memory. */
const ALL_BYTES_MANY = 128 * 1024 * 1024
/** Beyond this, the answer that has waited for the longest time is broken off. */
const ALL_BYTES_MAX = 512 * 1024 * 1024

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

/** All answers together. */
let allUnsentBytes = 0
/** Answers that wait for their clients, the one that has waited for the longest time first. */
const waiting = new Set<HttpResponse>()

/**
 * Writes pieces to a response, with at most a few MiB waiting to be sent. Clients that read nothing can't use up the
 * memory, however many there are.
 */
export class ResponseWriter {
  readonly #response: HttpResponse
  #unsentBytes = 0
  #closed = false
  #wake: (() => void) | undefined

  constructor(response: HttpResponse) {
    this.#response = response
    this.#closed = isClosed(response)
    response.once('close', () => {
      this.#count(-this.#unsentBytes)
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
   */
  write(piece: Uint8Array, { signal }: AbortOptions = {}): Promise<void> | undefined {
    if (this.#closed) return Promise.reject(clientGone())
    // The answer may have been ended with an error already.
    if (signal?.aborted) return Promise.reject(signal.reason)
    const { byteLength } = piece
    this.#count(byteLength)
    const response = this.#response as NodeJS.WritableStream
    response.write(piece, () => {
      // Node.js 24 also calls this for a broken socket. If that made room, a source that never has to wait would go
      // on, and no other event of this process would be handled meanwhile, not even `close`.
      if (this.#closed || isClosed(this.#response)) return
      this.#count(-byteLength)
      if (this.#unsentBytes <= WRITE_BYTES_RESUME) this.#wake?.()
    })
    const bytesMax = allUnsentBytes < ALL_BYTES_MANY ? WRITE_BYTES_MAX : 1
    if (this.#unsentBytes < bytesMax) return undefined
    waiting.add(this.#response)
    if (allUnsentBytes > ALL_BYTES_MAX) endLongestWaiting()
    return new Promise((resolve, reject) => {
      const wake = () => {
        this.#wake = undefined
        waiting.delete(this.#response)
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
    allUnsentBytes += bytes
  }
}

function endLongestWaiting(): void {
  const [longest] = waiting
  if (longest === undefined) return
  waiting.delete(longest)
  abortResponse(longest)
}

/** Why a call ends when its client doesn't want the answer any more. */
export function clientGone(): DpsError {
  return new DpsError('CANCELLED', 'the client disconnected')
}

const SMALL_BYTES_MAX = 2048

/**
 * Reads a small JSON object that somebody without a token may send.
 *
 * @returns an empty object if the body is no JSON object
 * @throws INVALID_ARGUMENT if it is too long
 */
export async function smallJson(request: HttpRequest): Promise<Record<string, unknown>> {
  const pieces: Uint8Array[] = []
  let bytes = 0
  for await (const piece of requestBody(request)) {
    bytes += piece.byteLength
    if (bytes > SMALL_BYTES_MAX) throw new DpsError('INVALID_ARGUMENT', 'api: the body is too long')
    pieces.push(piece)
  }
  try {
    const value: unknown = JSON.parse(Buffer.concat(pieces).toString())
    return typeof value === 'object' && value !== null ? { ...value } : {}
  } catch {
    return {}
  }
}
