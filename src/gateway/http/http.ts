/**
 * Helpers for responses, errors and conditional requests, shared by all routes and both HTTP
 * versions.
 */
import { IncomingMessage, type ServerResponse } from 'node:http'
import type { Http2ServerRequest, Http2ServerResponse } from 'node:http2'
import { BODY_BYTES_HEADER, errorToJson } from '../../api-protocol/index.js'
import { type DpsError, ERROR_CODES } from '../../base/index.js'

export type HttpRequest = IncomingMessage | Http2ServerRequest
export type HttpResponse = ServerResponse | Http2ServerResponse

/** The client that sent a request. Behind a trusted reverse proxy, this is the proxy's client. */
export interface Sender {
  /** The client's IP address, for rate limits and the audit log. */
  readonly address: string
  /** The scheme, host and port that the client used, for example `https://drive.example.org`. */
  readonly origin: string
  /** Whether the client used TLS. */
  readonly isSecure: boolean
  /** Whether the client runs on this machine. False if it could be a proxy. */
  readonly isLocal: boolean
}

/** A request and its response. */
export interface HttpCall {
  /**
   * Sends `100 Continue`. Set only if the client is waiting for it and the route has `asksForBody`.
   */
  askForBody?: (() => void) | undefined
  readonly request: HttpRequest
  readonly response: HttpResponse
  readonly sender: Sender
  /** Path without the query, still percent-encoded. */
  readonly path: string
  readonly query: URLSearchParams
  /** The signature that a page has added to the URL in place of its page key. */
  readonly signature?: string | undefined
  /**
   * Ends the response with an error after its headers have been sent. A handler sets this if its
   * format can carry such an error.
   *
   * @default the connection is aborted
   */
  endWithError?: (error: DpsError) => void
}

/** Sends `value` as a complete JSON response that must not be cached. */
export function sendJson(response: HttpResponse, status: number, value: unknown): void {
  send(response, status, 'application/json', `${JSON.stringify(value)}\n`)
}

/**
 * Sends `text` as a complete response that must not be cached. The body is omitted for `HEAD`
 * requests.
 */
export function send(response: HttpResponse, status: number, type: string, text: string): void {
  const body = Buffer.from(text)
  response.statusCode = status
  response.setHeader('content-type', type)
  response.setHeader('content-length', body.byteLength)
  response.setHeader('cache-control', 'no-store')
  // The types of `end` differ between HTTP versions, but both accept bytes.
  if (response.req.method === 'HEAD') response.end()
  else (response as ServerResponse).end(body)
}

/** Sends an empty 204 response. */
export function sendNothing(response: HttpResponse): void {
  response.statusCode = 204
  response.setHeader('cache-control', 'no-store')
  response.end()
}

/**
 * Returns the HTTP status for an error. A full disk maps to 507, which clients don't retry; other
 * exhausted limits map to 429.
 */
export function httpStatusOf({ code, reason }: Pick<DpsError, 'code' | 'reason'>): number {
  return reason === 'DISK_FULL' ? 507 : ERROR_CODES[code].http
}

/**
 * Sends `{"error":{code,message,hint}}` with the given status, which defaults to that of the error
 * code. The response headers must not have been sent yet. The request body doesn't need to have
 * been read.
 */
export function sendError(
  http: HttpCall,
  error: DpsError,
  status: number = httpStatusOf(error),
): void {
  const json = `${JSON.stringify({ error: errorToJson(error) })}\n`
  sendBytes(http, status, 'application/json', Buffer.from(json))
}

/**
 * The default content security policy of responses. A browser that opens such a response runs no
 * scripts, loads no resources and gives it an opaque origin. It also covers listings and errors,
 * because they contain user-supplied text.
 */
export const SANDBOXED = "sandbox; default-src 'none'; style-src 'unsafe-inline'; img-src data:"

/**
 * Response headers that describe a file. They must be removed when an error is sent instead of the
 * file.
 */
const CONTENT_HEADERS = [
  'etag',
  'accept-ranges',
  'content-range',
  'content-disposition',
  'content-encoding',
  BODY_BYTES_HEADER,
]

/**
 * Sends a complete response in place of a file, removing any headers that were set for the file.
 * The request body doesn't need to have been read.
 */
export function sendBytes(
  { request, response }: HttpCall,
  status: number,
  type: string,
  body: Uint8Array,
  cacheControl = 'no-store',
): void {
  for (const name of CONTENT_HEADERS) response.removeHeader(name)
  response.setHeader('content-security-policy', SANDBOXED)
  lingerAfter(request, response)
  response.statusCode = status
  response.setHeader('content-type', type)
  response.setHeader('content-length', body.byteLength)
  response.setHeader('cache-control', cacheControl)
  // The types of `end` differ between HTTP versions, but both accept bytes.
  if (request.method === 'HEAD') response.end()
  else (response as ServerResponse).end(body)
}

/**
 * Ends a response even though the request body may not have been fully read. The rest of the body
 * is drained for a limited time.
 */
export function endEarly(request: HttpRequest, response: HttpResponse): void {
  lingerAfter(request, response)
  response.end()
}

/**
 * Returns whether a response's stream or socket has been destroyed. HTTP/2 responses have no
 * `destroyed` property, so their stream is checked.
 */
export function isClosed(response: HttpResponse): boolean {
  if ('stream' in response) return response.stream.destroyed
  // Check the socket too, because the response only notices a broken socket in a later event loop
  // tick.
  return response.destroyed || response.socket?.destroyed === true
}

/** Aborts a response, so that the client can't mistake it for a complete one. */
export function abortResponse(response: HttpResponse): void {
  if ('stream' in response) response.stream.close(H2_INTERNAL_ERROR)
  else response.destroy()
}

const H2_INTERNAL_ERROR = 2

// A client that is still uploading may not read the response until it has finished writing. Closing
// the connection immediately would reset it and discard the response, so the rest of the upload is
// read and dropped, up to these time and size limits.
const LINGER_MS = 1_000
const LINGER_BYTES_MAX = 64 * 1024 * 1024

function lingerAfter(request: HttpRequest, response: HttpResponse): void {
  if (request.readableEnded || !hasBody(request)) return
  response.once('finish', () => linger(request))
}

function hasBody({ headers, httpVersionMajor, method }: HttpRequest): boolean {
  if (httpVersionMajor === 2) return method !== 'GET' && method !== 'HEAD'
  return headers['transfer-encoding'] !== undefined || Number(headers['content-length'] ?? 0) > 0
}

function linger(request: HttpRequest): void {
  let bytes = 0
  const done = () => {
    clearTimeout(timer)
    request.off('data', onData)
    // If the body was read to its end, the connection can be reused for another request.
    if (request.readableEnded) return
    if (request instanceof IncomingMessage) request.socket.destroy()
    else request.stream.close()
  }
  const onData = (piece: Uint8Array) => {
    bytes += piece.byteLength
    if (bytes > LINGER_BYTES_MAX) done()
  }
  const timer = setTimeout(done, LINGER_MS)
  request.on('error', () => {})
  request.once('close', done)
  request.once('end', done)
  request.on('data', onData)
  request.resume()
}

/**
 * Returns whether an `If-None-Match` or `If-Match` header matches `etag`, which must be a strong
 * ETag.
 */
export function matchesEtag(header: string | undefined, etag: string): boolean {
  if (header === undefined) return false
  return header.split(',').some((one) => {
    const tag = one.trim()
    // Some clients omit the quotes.
    return tag === '*' || tag.replace(/^W\//, '') === etag || `"${tag}"` === etag
  })
}
