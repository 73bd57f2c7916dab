/**
 * Sends the client's unary calls. They share one connection, which avoids an HTTP request per call
 * (docs/decisions/0027-unary-calls-share-a-connection.md). The first call opens the connection, and
 * a later call reopens it if it was closed. A reverse proxy rejects this kind of connection, in
 * which case all calls fall back to HTTP.
 */
import type { Duplex } from 'node:stream'
import type { ConnectionOptions } from 'node:tls'
import {
  type ApiCallOptions,
  type ApiMessage,
  CALL_BYTES_MAX,
  CALLS_MAX,
  type Method,
  REQUEST_ID_HEADER,
} from '../api-protocol/index.js'
import { Deadline, DpsError } from '../base/index.js'
import { CallLink, type PendingCall, uptimeMs } from './call-link.js'
import { decode, encode } from './codec.js'

export interface UnaryClientInit {
  token: string
  tls?: ConnectionOptions | undefined
  /** Enables stale reads, and is called before each stale response. See `ApiClientInit`. */
  onStale?: ((since: string) => void) | undefined
  /** Opens a custom connection to the node instead of a TCP connection. See `ApiClientInit`. */
  connect?: (() => Duplex) | undefined
  /** The request id for calls that don't specify their own. */
  requestId?: string | undefined
  /** Converts a failure into the error that the call rejects with. */
  explain(thrown: unknown): DpsError
  /** Sends a call as an HTTP request instead of over the shared connection. */
  callByHttp: UnaryClient['call']
}

/**
 * Sends unary calls over a shared connection, queueing them when too many are in flight. It falls
 * back to HTTP for large messages and behind a reverse proxy.
 */
export class UnaryClient {
  readonly #host: string
  readonly #port: number
  readonly #init: UnaryClientInit
  /** Calls waiting for a free slot on the connection, in FIFO order. */
  readonly #waiting = new Set<PendingCall>()
  #link: CallLink | undefined
  #isHttpOnly = false

  constructor(url: string, init: UnaryClientInit) {
    const { hostname, port, protocol } = new URL(url)
    // `URL` keeps the brackets around IPv6 addresses, and omits the scheme's default port.
    this.#host = hostname.replace(/^\[|\]$/g, '')
    this.#port = port === '' ? (protocol === 'https:' ? 443 : 80) : Number(port)
    this.#init = init
  }

  /**
   * Calls a unary method. Rejects with the error returned by `explain`, or with the signal's
   * reason. The only `headers` that are sent are `x-request-id` and `traceparent`.
   */
  call(method: Method, message: ApiMessage, options: ApiCallOptions = {}): Promise<ApiMessage> {
    if (this.#isHttpOnly) return this.#init.callByHttp(method, message, options)
    const { signal, timeoutMs, headers } = options
    return new Promise((resolve, reject) => {
      if (signal?.aborted) return reject(signal.reason)
      const body = encode(method.input, message)
      if (body.length > CALL_BYTES_MAX - HEAD_BYTES_MAX)
        return resolve(this.#init.callByHttp(method, message, options))
      const settle = () => {
        deadline?.clear()
        signal?.removeEventListener('abort', onAbort)
        if (this.#waiting.size > 0) this.#sendWaiting()
      }
      const call: PendingCall = {
        method: method.path,
        ...this.#idsOf(headers),
        timeoutMs: timeoutMs === undefined ? 0 : Math.max(1, Math.ceil(timeoutMs)),
        message: body,
        onResponse: (bytes) => {
          settle()
          try {
            resolve(decode(method.output, bytes))
          } catch (thrown) {
            reject(this.#init.explain(thrown))
          }
        },
        onFailure: (thrown) => {
          settle()
          reject(this.#init.explain(thrown))
        },
        onHttpOnly: () => {
          this.#isHttpOnly = true
          settle()
          resolve(this.call(method, message, options))
        },
      }
      const stopWaiting = (reason: unknown) => {
        this.#waiting.delete(call)
        call.link?.cancel(call)
        settle()
        reject(reason)
      }
      const onAbort = () => stopWaiting(signal!.reason)
      // The node enforces the deadline itself, and its error is more informative. The client
      // applies only an idle timeout, because the request and response may take a long time on a
      // slow connection.
      let deadline: Deadline | undefined
      const waitAtMost = (leftMs: number) => {
        deadline = new Deadline(leftMs)
        deadline.onExpired(() => {
          const silentMs = call.link?.heardAtMs ? uptimeMs() - call.link.heardAtMs : Infinity
          if (silentMs < timeoutMs! + GRACE_MS) return waitAtMost(timeoutMs! + GRACE_MS - silentMs)
          // TCP takes many minutes to give up on a dead connection, so a retry must use a new one.
          call.link?.closeWhenIdle()
          stopWaiting(new DpsError('DEADLINE_EXCEEDED', `timed out after ${timeoutMs} ms`))
        })
      }
      if (timeoutMs !== undefined) waitAtMost(timeoutMs + GRACE_MS)
      signal?.addEventListener('abort', onAbort, { once: true })
      this.#send(call)
    })
  }

  /** Closes the connection once the calls in flight have finished. */
  close(): void {
    this.#link?.closeWhenIdle()
    this.#link = undefined
  }

  #send(call: PendingCall): void {
    const link = this.#openLink()
    if (link.size < CALLS_MAX) link.send(call)
    else this.#waiting.add(call)
  }

  #sendWaiting(): void {
    for (const call of this.#waiting) {
      const link = this.#openLink()
      if (link.size >= CALLS_MAX) return
      this.#waiting.delete(call)
      link.send(call)
    }
  }

  #openLink(): CallLink {
    if (this.#link === undefined || !this.#link.open) {
      const { token, tls, onStale, connect } = this.#init
      const address = { host: this.#host, port: this.#port }
      this.#link = new CallLink({ ...address, token, tls, onStale, socket: connect?.() })
    }
    return this.#link
  }

  #idsOf(headers: ApiCallOptions['headers']): { requestId: string; traceparent: string } {
    const { requestId = '' } = this.#init
    if (headers === undefined) return { requestId, traceparent: '' }
    const own = new Headers(headers)
    return {
      requestId: own.get(REQUEST_ID_HEADER) ?? requestId,
      traceparent: own.get('traceparent') ?? '',
    }
  }
}

const GRACE_MS = 250
/**
 * Number of bytes reserved in a frame for a call's method name and ids. Messages that don't fit
 * into the rest of the frame are sent over HTTP.
 */
const HEAD_BYTES_MAX = 1024
