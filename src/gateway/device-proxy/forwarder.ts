/** Forwards HTTP requests from a device's loopback listener to its node. */
import {
  Agent,
  type ClientRequest,
  type IncomingMessage,
  request,
  type ServerResponse,
} from 'node:http'
import type { Duplex } from 'node:stream'
import { ACCEPT_ERROR_HEADER, PAGE_KEY_HEADER } from '../../api-protocol/index.js'
import { DpsError, freeParsed, toDpsError } from '../../base/index.js'
import { endEarly } from '../http/http.js'

/** Headers that apply to a single connection (RFC 9110, 7.6.1). */
const HOP_BY_HOP = ['connection', 'keep-alive', 'proxy-connection', 'te', 'trailer', 'upgrade']
/**
 * Request headers that the node must not see. `Transfer-Encoding` is kept, because without it, the
 * body of a GET or DELETE would be sent unframed, and the node would read it as another request.
 */
const NOT_SENT = new Set([
  ...HOP_BY_HOP,
  'cookie',
  PAGE_KEY_HEADER,
  'origin',
  // Trailers are not forwarded, so a failed download must abort its connection instead.
  ACCEPT_ERROR_HEADER,
])
const NOT_RETURNED = new Set([...HOP_BY_HOP, 'transfer-encoding', 'set-cookie'])

/** A node allows only 128 connections across all of a user's devices, including those for sync. */
const SOCKETS = { keepAlive: true, maxSockets: 32, maxFreeSockets: 6 }
/** Half of the node's idle timeout, so that no request is sent just as the node closes a socket. */
const IDLE_MS = 30_000

/** Sends requests to a node over a pool of tunneled connections. Call `close` when you are done. */
export class Forwarder {
  readonly #agent: Agent

  /** @param connect opens a connection to the node's API */
  constructor(connect: () => Duplex) {
    // Tunneled sockets have no timeouts of their own.
    const timers = new WeakMap<Duplex, NodeJS.Timeout>()
    this.#agent = Object.assign(new Agent(SOCKETS), {
      createConnection: () => freeParsed(connect()),
      keepSocketAlive: (socket: Duplex) => {
        timers.set(socket, setTimeout(() => socket.destroy(), IDLE_MS).unref())
        return true
      },
      reuseSocket: (socket: Duplex, message: ClientRequest) => {
        clearTimeout(timers.get(socket))
        Agent.prototype.reuseSocket.call(this.#agent, socket, message)
      },
    })
  }

  /**
   * Streams a request to the node with `token` as its only credential, and streams the response
   * back. If either side disconnects midway, the other is aborted, so that a partial upload or
   * listing never looks complete. A request is never retried, because it may have taken effect.
   *
   * @returns a promise that resolves once the response has begun
   * @throws the errors of {@link failureOf}, in which case nothing has been sent to the client
   */
  forward(from: IncomingMessage, response: ServerResponse, token: string): Promise<void> {
    return new Promise((resolve, reject) => {
      const headers = { ...without(from, NOT_SENT), authorization: `Bearer ${token}` }
      const sent = request({ agent: this.#agent, method: from.method, path: from.url, headers })
      sent.on('error', (error) => {
        from.unpipe(sent)
        reject(failureOf(error))
      })
      sent.once('continue', () => response.writeContinue())
      sent.once('response', (answer) => {
        for (const name of response.getHeaderNames()) response.removeHeader(name)
        response.writeHead(answer.statusCode!, without(answer, NOT_RETURNED))
        // An event stream may stay silent for a long time.
        if (answer.headers['content-length'] === undefined) response.flushHeaders()
        answer.on('error', () => response.destroy())
        answer.once('end', () => {
          // The node may reject an upload before it has all of the body.
          from.unpipe(sent)
          if (!sent.writableEnded) sent.destroy()
          endEarly(from, response)
        })
        answer.pipe(response, { end: false })
        resolve()
      })
      response.once('close', () => {
        if (!response.writableEnded) sent.destroy()
      })
      from.pipe(sent)
    })
  }

  /** Closes all connections, and aborts the requests in flight. */
  close(): void {
    this.#agent.destroy()
  }
}

/**
 * Converts a failure to reach the node to the error for the client: UNAUTHENTICATED if the device
 * was removed, and otherwise UNAVAILABLE (NODE_UNREACHABLE).
 */
export function failureOf(cause: unknown): DpsError {
  const error = toDpsError(cause)
  if (error.code === 'UNAUTHENTICATED') return error
  const message = cause instanceof DpsError ? error.message : 'the connection to the drive was lost'
  const hint = error.hint ?? 'try again; a change may or may not have been saved'
  return new DpsError('UNAVAILABLE', message, { reason: 'NODE_UNREACHABLE', hint, cause })
}

function without({ headers }: IncomingMessage, names: ReadonlySet<string>) {
  return Object.fromEntries(Object.entries(headers).filter(([name]) => !names.has(name)))
}
