/** HTTP helpers for all routes and both HTTP versions: answers, errors, conditions. */
import { IncomingMessage, type ServerResponse } from 'node:http'
import type { Http2ServerRequest, Http2ServerResponse } from 'node:http2'
import { type DpsError, ERROR_CODES } from '../../base/index.js'
import { BODY_BYTES_HEADER, errorToJson } from '../../contract/index.js'

export type HttpRequest = IncomingMessage | Http2ServerRequest
export type HttpResponse = ServerResponse | Http2ServerResponse

/** The client of a request. Behind a trusted reverse proxy, that is the client of the proxy. */
export interface Sender {
  /** Its IP address, for limits and the audit log. */
  readonly address: string
  /** Scheme, host and port that it has used, for example `https://drive.example.org`. */
  readonly origin: string
  /** Whether it uses TLS. */
  readonly isSecure: boolean
  /** Whether it runs on this machine. False if it may be a proxy. */
  readonly isLocal: boolean
}

/** A request and its response. */
export interface HttpCall {
  /** Sends `100 Continue`. Set only if the client waits for it, and the route has `asksForBody`. */
  askForBody?: (() => void) | undefined
  readonly request: HttpRequest
  readonly response: HttpResponse
  readonly sender: Sender
  /** Path without the query, still percent-encoded. */
  readonly path: string
  readonly query: URLSearchParams
  /**
   * Ends the answer with an error after its headers were sent. A handler sets this when its format
   * has a place for that. @default the connection breaks
   */
  endWithError?: (error: DpsError) => void
}

export function sendJson(response: HttpResponse, status: number, value: unknown): void {
  send(response, status, 'application/json', `${JSON.stringify(value)}\n`)
}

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

/** Answers with 204. */
export function sendNothing(response: HttpResponse): void {
  response.statusCode = 204
  response.setHeader('cache-control', 'no-store')
  response.end()
}

/** A full disk is 507, which clients don't retry. Other limits are 429. */
export function httpStatusOf({ code, reason }: Pick<DpsError, 'code' | 'reason'>): number {
  return reason === 'DISK_FULL' ? 507 : ERROR_CODES[code].http
}

/**
 * Sends `{"error":{code,message,hint}}` with the HTTP status of the error code, or with `status`.
 * The headers must not have been sent yet. The request's body may be unread.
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
 * The content security policy of each answer that sets no other: a browser that opens it runs no script, loads nothing,
 * and gives it no origin. Listings and errors contain stored text too.
 */
export const SANDBOXED = "sandbox; default-src 'none'; style-src 'unsafe-inline'; img-src data:"

/** These headers describe a content, not an error. */
const CONTENT_HEADERS = [
  'etag',
  'accept-ranges',
  'content-range',
  'content-disposition',
  'content-encoding',
  BODY_BYTES_HEADER,
]

/** Sends a whole answer that replaces a content. The request's body may be unread. */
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

/** Ends a response that may be complete before the request's body was read to its end. */
export function endEarly(request: HttpRequest, response: HttpResponse): void {
  lingerAfter(request, response)
  response.end()
}

/** The response object of HTTP/2 has no `destroyed` property, so its stream is asked. */
export function isClosed(response: HttpResponse): boolean {
  if ('stream' in response) return response.stream.destroyed
  // The response learns of a broken socket only in a later turn of the event loop.
  return response.destroyed || response.socket?.destroyed === true
}

/** Breaks off a response, so that the client can't mistake it for a complete one. */
export function abortResponse(response: HttpResponse): void {
  if ('stream' in response) response.stream.close(H2_INTERNAL_ERROR)
  else response.destroy()
}

const H2_INTERNAL_ERROR = 2

// A client in the middle of an upload reads the answer late, perhaps only after its own writes.
// Closing the connection at once would reset it and destroy the answer. So the rest of the upload
// is read and dropped, for a limited time and number of bytes.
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
    // The body was read to its end, so the connection can be used for another request.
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

/** Whether an `If-None-Match` or `If-Match` header contains `etag`, which is never a weak one. */
export function matchesEtag(header: string | undefined, etag: string): boolean {
  if (header === undefined) return false
  return header.split(',').some((one) => {
    const tag = one.trim()
    // Some programs leave out the quotes.
    return tag === '*' || tag.replace(/^W\//, '') === etag || `"${tag}"` === etag
  })
}
