/**
 * Sends the unary calls of our own client. They share one connection, without HTTP for each of
 * them (docs/decisions/0027). The first call opens the connection; a later call reopens it when
 * it was closed. A reverse proxy refuses such a connection, and then all calls use HTTP.
 */
import type { Duplex } from 'node:stream'
import type { ConnectionOptions } from 'node:tls'
import { DpsError } from '../base/index.js'
import {
  type ApiCallOptions,
  type ApiMessage,
  CALL_BYTES_MAX,
  CALLS_MAX,
  type Method,
  REQUEST_ID_HEADER,
} from '../contract/index.js'
import { CallLink, type PendingCall, uptimeMs } from './call-link.js'
import { decode, encode } from './codec.js'

export interface UnaryClientInit {
  token: string
  tls?: ConnectionOptions | undefined
  /** See `ApiClientInit`. */
  onStale?: ((since: string) => void) | undefined
  /** See `ApiClientInit`. */
  connect?: (() => Duplex) | undefined
  /** Request id for calls that have none of their own. */
  requestId?: string | undefined
  /** Converts a failure into the error that the call rejects with. */
  explain(thrown: unknown): DpsError
  /** Makes a call as a request of HTTP. */
  callByHttp: UnaryClient['call']
}

export class UnaryClient {
  readonly #host: string
  readonly #port: number
  readonly #init: UnaryClientInit
  /** Calls that wait because the connection has too many running calls, in order. */
  readonly #waiting = new Set<PendingCall>()
  #link: CallLink | undefined
  #isHttpOnly = false

  constructor(url: string, init: UnaryClientInit) {
    const { hostname, port, protocol } = new URL(url)
    // URL keeps the brackets of IPv6 addresses, and omits the default port of the scheme.
    this.#host = hostname.replace(/^\[|\]$/g, '')
    this.#port = port === '' ? (protocol === 'https:' ? 443 : 80) : Number(port)
    this.#init = init
  }

  /**
   * Calls a method. Rejects with the error that `explain` returns, or with the signal's reason.
   * Of `headers` only `x-request-id` and `traceparent` are sent.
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
        clearTimeout(timer)
        signal?.removeEventListener('abort', onAbort)
        if (this.#waiting.size > 0) this.#sendWaiting()
      }
      const call: PendingCall = {
        method: method.path,
        ...this.#idsOf(headers),
        timeoutMs: timeoutMs === undefined ? 0 : Math.max(1, Math.ceil(timeoutMs)),
        message: body,
        onAnswer: (bytes) => {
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
      // The node keeps the deadline of its work, and its answer says more. Here only silence counts, because the call and
      // its answer may take long on a slow line.
      const onDeadline = () => {
        const silentMs = call.link?.heardAtMs ? uptimeMs() - call.link.heardAtMs : Infinity
        const leftMs = timeoutMs! + GRACE_MS - silentMs
        if (leftMs > 0) timer = setTimeout(onDeadline, leftMs)
        else stopWaiting(new DpsError('DEADLINE_EXCEEDED', `not done within ${timeoutMs} ms`))
      }
      let timer = timeoutMs === undefined ? undefined : setTimeout(onDeadline, timeoutMs + GRACE_MS)
      signal?.addEventListener('abort', onAbort, { once: true })
      this.#send(call)
    })
  }

  /** Closes the connection after its running calls. */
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
/** Room in a frame for the method and the ids of a call. A message that leaves less is sent by HTTP. */
const HEAD_BYTES_MAX = 1024
