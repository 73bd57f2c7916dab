/** Receives HTTP requests from the listener and runs each one as an API call. */
import type { Readable } from 'node:stream'
import {
  REQUEST_ID_HEADER,
  STALE_READS_HEADER,
  STALE_SINCE_HEADER,
} from '../../api-protocol/index.js'
import { DpsError } from '../../base/index.js'
import type { AccessControl } from '../access/access-control.js'
import { assign, type Connections, type CountedConnection } from '../access/connections.js'
import type { Principal } from '../access/principal.js'
import { ApiCall } from '../api/api-call.js'
import type { CallRunner } from '../api/call-runner.js'
import { bodyBytesOf, clientGone } from '../http/body.js'
import {
  abortResponse,
  type HttpCall,
  type HttpRequest,
  type HttpResponse,
  isClosed,
  SANDBOXED,
  sendError,
} from '../http/http.js'
import { H2_WINDOW_BYTES } from '../http/listener.js'
import type { Senders } from '../http/senders.js'
import { parseTarget } from '../http/target.js'
import {
  type AwaitedClient,
  type CallMemory,
  TooManyError,
  UPLOAD_BYTES,
} from '../limits/budget.js'
import type { Route, Routes } from './routes.js'

export interface HttpServerComponents {
  access: AccessControl
  runner: CallRunner
  senders: Senders
  routes: Pick<Routes, 'find'>
  connections: Connections
}

export interface HttpServerInit {
  /**
   * Default deadline, in milliseconds, for routes with `hasDeadline`. It applies if the client
   * doesn't set its own.
   */
  unaryTimeoutMs: number
  /**
   * Whether programs get the stale reads that are otherwise only for people.
   * @default false
   */
  isStaleForPrograms?: boolean | undefined
}

/** Time that a client has to read an error response before it is disconnected. */
const ERROR_READ_MS = 10_000

/**
 * Dispatches HTTP requests to their routes, and takes care of authentication, deadlines, memory
 * reservations and error responses.
 */
export class HttpServer {
  readonly #components: HttpServerComponents
  readonly #init: HttpServerInit

  constructor(components: HttpServerComponents, init: HttpServerInit) {
    this.#components = components
    this.#init = init
  }

  /**
   * Runs a request as an API call. Failures are sent to the client rather than thrown.
   * @param onAccepted called when the client may start sending the request body
   */
  handle(request: HttpRequest, response: HttpResponse, onAccepted?: () => void): void {
    const sender = this.#components.senders.of(request)
    const http: HttpCall = { request, response, sender, ...parseTarget(request.url) }
    const route = this.#components.routes.find(http)
    const timeoutMs = timeoutOf(request)
    const connection = this.#components.connections.addResponse(request.socket, response)
    const bodyBytes = route.readsBodyAtOnce ? 0 : bodyBytesOf(request)
    const identify = (principal: Principal) => usedBy(principal, connection, http)
    const call = new ApiCall({
      name: route.name,
      verb: route.verb,
      authenticate: () =>
        route.authenticate === undefined
          ? identify(this.#authenticate(http))
          : route.authenticate(http).then(identify),
      paths: route.paths && [],
      connection: connectionOf(request),
      client: clientOf(http),
      // With HTTP/1.1, unread bytes stay in the operating system's buffers.
      arrivingBytes: 'stream' in request ? Math.min(bodyBytes, H2_WINDOW_BYTES) : 0,
      admission: route.admission,
      from: sender.address,
      audit: route.audit,
      isSafe: route.isSafe ?? ['GET', 'HEAD'].includes(request.method ?? ''),
      reportStale: acceptsStale(route, request, this.#init)
        ? (sinceMs) => markStale(response, sinceMs)
        : undefined,
      requestId: request.headers[REQUEST_ID_HEADER],
      traceparent: request.headers.traceparent,
      timeoutMs: timeoutMs || (route.hasDeadline ? this.#init.unaryTimeoutMs : undefined),
    })
    response.setHeader(REQUEST_ID_HEADER, call.options.requestId)
    response.setHeader('content-security-policy', SANDBOXED)
    response.setHeader('x-content-type-options', 'nosniff')
    response.setHeader('cross-origin-resource-policy', 'same-origin')
    // The `close` event reports a broken connection. Without an `error` listener, the error would
    // crash the process.
    response.on('error', () => {})
    response.once('close', () => {
      // Create the error only if it is needed, because capturing a stack trace is slow.
      if (!call.isOver) call.cancel(clientGone())
      call.memory.releaseResponse()
    })
    const work = async () => {
      if (Number.isNaN(timeoutMs)) {
        throw new DpsError('INVALID_ARGUMENT', 'api: the timeout is not a number of milliseconds')
      }
      if (route.paths !== undefined) call.usePaths(route.paths(http))
      const { memory, options } = call
      const requestBytes =
        route.requestBytes?.(bodyBytes, http) ?? Math.min(bodyBytes, UPLOAD_BYTES)
      const forRequest = memory.reserveRequest(requestBytes, options)
      if (forRequest !== undefined) await forRequest
      const forAnswer = memory.reserveResponse(route.answerBytes ?? 0, options)
      if (forAnswer !== undefined) await forAnswer
      if (bodyBytes > 0) noteArrivals(request, memory)
      if (route.asksForBody) http.askForBody = onAccepted
      else onAccepted?.()
      await route.handler(http, call)
    }
    const answered = () => {
      call.memory.setReserved(0)
      call.memory.setUnsent(response.writableLength)
      // The rest of the body is no longer accounted for, so discard it rather than keep it in
      // memory.
      if ('stream' in request) request.resume()
    }
    this.#components.runner.run(call, work).then(answered, (error) => {
      fail(route, http, error)
      answered()
    })
  }

  /**
   * Identifies the caller by the API's token or session cookie, and sets the CORS headers.
   * @throws PERMISSION_DENIED if the request's host or origin is not allowed
   */
  #authenticate(http: HttpCall): Principal {
    const { request, response } = http
    const { access } = this.#components
    access.checkHostAndOrigin(http)
    access.allowOrigin(request, response)
    return access.principalOf(http)
  }
}

/** Attributes the connection to the principal, and returns the principal. */
function usedBy(
  principal: Principal,
  connection: CountedConnection | undefined,
  { response, sender }: HttpCall,
): Principal {
  if (connection === undefined) return principal
  if (connection.responses.has(response)) connection.responses.set(response, principal)
  assign(connection, principal, sender.address)
  return principal
}

function clientOf({ request, response }: HttpCall): AwaitedClient {
  return {
    isAwaited: () =>
      response.writableLength > 0 || (request.readableFlowing === true && !request.readableEnded),
    disconnect: () => abortResponse(response),
  }
}

function noteArrivals(request: Readable, memory: CallMemory): void {
  // Adding a `data` listener any earlier would start the stream flowing before the handler is ready
  // to read it.
  request.once('resume', () =>
    request.on('data', () => {
      memory.hasMoved = true
    }),
  )
}

function acceptsStale(
  { staleReads = 'for-people', authenticate }: Route,
  { headers }: HttpRequest,
  { isStaleForPrograms = false }: HttpServerInit,
): boolean {
  const wish = headers[STALE_READS_HEADER]
  if (wish !== undefined) return wish === 'accept' && staleReads !== 'never'
  if (staleReads !== 'for-people') return staleReads === 'always'
  // A page can't add the header to its images and downloads. They are recognised by what the
  // browser reports, or by relying on a session, because some browsers report nothing.
  const needsSession = authenticate === undefined && headers.authorization === undefined
  return isStaleForPrograms || needsSession || headers['sec-fetch-site'] === 'same-origin'
}

function markStale(response: HttpResponse, sinceMs: number): void {
  if (!response.headersSent) response.setHeader(STALE_SINCE_HEADER, new Date(sinceMs).toISOString())
}

/**
 * Reports a failure to the client in the best way still possible: as an error response, as an error
 * at the end of the body, or by aborting the response.
 */
function fail(route: Route, http: HttpCall, error: DpsError): void {
  const { response } = http
  if (response.writableEnded || isClosed(response)) return
  try {
    if (!response.headersSent) {
      if (error.code === 'UNAUTHENTICATED') response.setHeader('www-authenticate', 'Bearer')
      if (error instanceof TooManyError) response.setHeader('retry-after', error.retryAfterS)
      const send = route.sendError ?? sendError
      send(http, error)
    } else if (http.endWithError !== undefined) http.endWithError(error)
    else abortResponse(response)
  } catch {
    abortResponse(response)
  }
  const timer = setTimeout(() => abortResponse(response), ERROR_READ_MS)
  timer.unref()
  response.once('close', () => clearTimeout(timer))
}

/**
 * Returns the object that identifies a request's connection: the session for HTTP/2, which all its
 * streams share, or else the socket.
 */
function connectionOf(request: HttpRequest): object {
  return 'stream' in request ? (request.stream.session ?? request) : request.socket
}

/** Milliseconds per unit of the `grpc-timeout` header. */
const UNIT_MS: Record<string, number> = {
  H: 3_600_000,
  M: 60_000,
  S: 1_000,
  m: 1,
  u: 1e-3,
  n: 1e-6,
}

/**
 * Returns the timeout that the client requested, in milliseconds. Returns `NaN` if it is invalid,
 * and undefined if there is none.
 */
function timeoutOf({ headers }: HttpRequest): number | undefined {
  const milliseconds = headers['connect-timeout-ms']
  if (milliseconds !== undefined) {
    return /^\d{1,10}$/.test(`${milliseconds}`) ? Math.max(1, Number(milliseconds)) : Number.NaN
  }
  const grpc = headers['grpc-timeout']
  if (grpc === undefined) return undefined
  const [, value, unit] = /^(\d{1,8})([HMSmun])$/.exec(`${grpc}`) ?? []
  return unit === undefined ? Number.NaN : Math.max(1, Math.ceil(Number(value) * UNIT_MS[unit]!))
}
