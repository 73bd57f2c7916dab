/** The client-side state of a call that is waiting for its response. */
import type { Uint8ArrayList } from 'uint8arraylist'
import { Deadline, DpsError, timeoutError, toDpsError } from '../../base/index.js'
import type { BodySink } from '../frames/reader.js'
import type { CallHeader } from './codec.js'
import type { PeerLink } from './link.js'

export interface PendingCallInit {
  method: string
  peerId: string
  timeoutMs: number
  replyBytesMax: number
  signal: AbortSignal | undefined
  replyInto?: Uint8Array | undefined
  onReply(payload: Uint8Array, body: Uint8ArrayList, bodyBytes: number): void
  onFailed(reason: unknown): void
}

/**
 * Tracks one outgoing call and its deadline, and settles it exactly once. If the client abandons a
 * call after sending it, the server is sent a cancellation.
 */
export class PendingPeerCall {
  readonly method: string
  /** The call's id on the stream, or 0 until the request has been sent. */
  callId = 0
  link: PeerLink | undefined
  settled = false
  /** Receives the response body as it arrives. Its buffer is detached when the call settles. */
  readonly sink: BodySink | undefined
  onSettled: (code: string, elapsedMs: number) => void = () => {}
  readonly #init: PendingCallInit
  readonly #startedMs = performance.now()
  readonly #deadline: Deadline
  #takeBack: (() => boolean) | undefined

  constructor(init: PendingCallInit) {
    this.method = init.method
    this.#init = init
    const { signal, timeoutMs, replyInto } = init
    this.sink = replyInto === undefined ? undefined : { into: replyInto }
    const errorOf = () => timeoutError(`${init.method} at peer ${init.peerId}`, timeoutMs)
    this.#deadline = new Deadline(timeoutMs, { errorOf, signal })
    const fail = (reason: unknown) => this.fail(reason)
    // Defer the failure so that the client can register its callbacks first.
    if (signal?.aborted) queueMicrotask(() => fail(signal.reason))
    else this.#deadline.onExpired(fail)
  }

  /** Returns the time left until the call's deadline, rounded up to whole milliseconds. */
  remainingMs(): number {
    return Math.ceil(this.#deadline.remainingMs())
  }

  /**
   * Records that the request was queued on `link`. `takeBack` removes the request from the queue
   * and returns false if it is too late for that.
   */
  sent(link: PeerLink, callId: number, takeBack: () => boolean): void {
    this.link = link
    this.callId = callId
    this.#takeBack = takeBack
  }

  /**
   * Checks the body size of an incoming frame for this call.
   *
   * @throws DpsError INVALID_ARGUMENT if the body is larger than the caller allows
   */
  checkFrame(kind: CallHeader['kind'], bodyBytes: number): void {
    const { replyBytesMax, method } = this.#init
    if (bodyBytes > (kind === 'reply' ? replyBytesMax : 0)) {
      throw new DpsError(
        'INVALID_ARGUMENT',
        `${method}: a response of ${bodyBytes} bytes exceeds the limit of ${replyBytesMax}`,
      )
    }
  }

  /** Completes the call with the server's response, unless it has already settled. */
  reply(payload: Uint8Array, body: Uint8ArrayList, bodyBytes: number): void {
    if (this.#settle('OK')) this.#init.onReply(payload, body, bodyBytes)
  }

  /** Fails the call with a local error or with one that the server returned. */
  fail(reason: unknown, fromServer = false): void {
    const { link, callId } = this
    if (!this.#settle(toDpsError(reason).code)) return
    if (!fromServer && link !== undefined && !link.closed && !this.#takeBack!()) {
      link.send({ kind: 'cancel', callId })
    }
    this.#init.onFailed(reason)
  }

  #settle(code: string): boolean {
    if (this.settled) return false
    this.settled = true
    if (this.sink !== undefined) this.sink.into = undefined
    this.#deadline.clear()
    this.onSettled(code, performance.now() - this.#startedMs)
    return true
  }
}
