/** The client side of one call that waits for its answer. */
import type { Uint8ArrayList } from 'uint8arraylist'
import { Deadline, DpsError, noAnswer, toDpsError } from '../../base/index.js'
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
 * Settles exactly once. If the client gives up a call that was sent, the server receives a cancel.
 */
export class PendingPeerCall {
  readonly method: string
  /** 0 until the request is sent. */
  callId = 0
  link: PeerLink | undefined
  settled = false
  /** Receives the reply's body as it arrives. Its buffer is removed when the call settles. */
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
    const errorOf = () => noAnswer(`${init.method} at peer ${init.peerId}`, timeoutMs)
    this.#deadline = new Deadline(timeoutMs, errorOf, { signal })
    const fail = (reason: unknown) => this.fail(reason)
    // The client registers its callbacks first.
    if (signal?.aborted) queueMicrotask(() => fail(signal.reason))
    else this.#deadline.onPassed(fail)
  }

  remainingMs(): number {
    return Math.ceil(this.#deadline.leftMs())
  }

  sent(link: PeerLink, callId: number, takeBack: () => boolean): void {
    this.link = link
    this.callId = callId
    this.#takeBack = takeBack
  }

  /** @throws DpsError INVALID_ARGUMENT if the frame's body is larger than the caller allows */
  checkFrame(kind: CallHeader['kind'], bodyBytes: number): void {
    const { replyBytesMax, method } = this.#init
    if (bodyBytes > (kind === 'reply' ? replyBytesMax : 0)) {
      throw new DpsError(
        'INVALID_ARGUMENT',
        `${method}: a reply of ${bodyBytes} bytes; at most ${replyBytesMax} are allowed`,
      )
    }
  }

  reply(payload: Uint8Array, body: Uint8ArrayList, bodyBytes: number): void {
    if (this.#settle('OK')) this.#init.onReply(payload, body, bodyBytes)
  }

  /** Settles the call with an error, either our own or the server's. */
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
