/** The server-side state of a call that is being handled. */
import type { Uint8ArrayList } from 'uint8arraylist'
import { Deadline, DpsError, toDpsError } from '../../base/index.js'
import { idFieldsOf, type Log } from '../../observability/index.js'
import type { RequestHeader } from './codec.js'
import type { PeerLink } from './link.js'
import type { CallHandler, Reply } from './types.js'

export interface RunningCallInit {
  log: Log
  /**
   * Called exactly once, when the call has finished and no longer uses any memory on the server.
   */
  onDone(code: string): void
}

/**
 * Runs a handler and sends its response. The call is done when the handler has settled and the last
 * frame has been handed to the connection or dropped. Until then it counts as in flight, so a
 * caller that does not read its responses runs into its request limit.
 */
export class RunningCall {
  readonly #link: PeerLink
  readonly #header: RequestHeader
  readonly #init: RunningCallInit
  readonly #controller = new AbortController()
  readonly #beganMs = performance.now()
  readonly #deadlineMs: number
  readonly #deadline: Deadline
  #started = false
  #done = false
  #takeBack: (() => boolean) | undefined

  constructor(link: PeerLink, header: RequestHeader, init: RunningCallInit) {
    this.#link = link
    this.#header = header
    this.#init = init
    this.#deadlineMs = performance.now() + header.timeoutMs
    this.#deadline = new Deadline(header.timeoutMs)
    this.#deadline.onExpired(() =>
      this.cancel(new DpsError('DEADLINE_EXCEEDED', 'the call timed out')),
    )
  }

  /** Rejects the call with an error, without running a handler. */
  refuse(reason: unknown): void {
    this.#started = true
    this.#sendError(reason)
  }

  /**
   * Runs the handler on the request and sends its result or error to the caller. Does nothing if
   * the call has already been started, rejected or cancelled.
   */
  run(handler: CallHandler, body: Uint8ArrayList): void {
    if (this.#started || this.#done) return
    this.#started = true
    const { method, payload, requestId, traceId } = this.#header
    const { signal } = this.#controller
    const deadlineMs = this.#deadlineMs
    const peer = this.#link.peer
    try {
      const answer = handler({
        peer,
        method,
        payload,
        body,
        signal,
        requestId,
        traceId,
        deadlineMs,
      })
      answer.then(
        (reply) => this.#sendReply(reply),
        (error) => this.#sendError(error),
      )
    } catch (error) {
      this.#sendError(error)
    }
  }

  /** Cancels the call by aborting the handler's signal. No response is sent afterwards. */
  cancel(reason: DpsError): void {
    if (this.#done || this.#controller.signal.aborted) return
    this.#deadline.clear()
    this.#controller.abort(reason)
    // Withdraw the response if it is still queued on the stream.
    this.#takeBack?.()
    // If the request's body never arrived, there is no handler to wait for.
    if (!this.#started) this.#finish(reason.code)
  }

  #sendReply(reply: Reply): void {
    const { callId } = this.#header
    if (this.#endIfAbandoned(reply)) return
    const header = { kind: 'reply' as const, callId, payload: reply.payload }
    this.#takeBack = this.#link.send(header, reply.body, (sent) => {
      reply.onReleased?.()
      this.#finish(sent ? 'OK' : 'CANCELLED')
    })
  }

  #sendError(thrown: unknown): void {
    const { callId } = this.#header
    const error = thrown instanceof DpsError ? thrown : toDpsError(thrown)
    const fields = this.#logFields()
    if (error.code === 'INTERNAL') {
      this.#init.log.error({ component: 'calls', ...fields, err: thrown }, 'a call failed')
    } else {
      this.#init.log.debug({ component: 'calls', ...fields, err: thrown }, 'a call was rejected')
    }
    if (this.#endIfAbandoned()) return
    // The details of an internal error are logged here and not sent to the peer.
    const sent = error.code === 'INTERNAL' ? new DpsError('INTERNAL', 'internal error') : error
    this.#link.send({ kind: 'error', callId, error: sent }, undefined, () =>
      this.#finish(error.code),
    )
  }

  #logFields() {
    const { requestId, traceId, method } = this.#header
    return { peer: this.#link.peer, ...idFieldsOf({ requestId, traceId }), method }
  }

  /**
   * Finishes the call without a response if it was cancelled or its stream is closed.
   * @returns true if the call was abandoned
   */
  #endIfAbandoned(reply?: Reply): boolean {
    const { signal } = this.#controller
    if (!signal.aborted && !this.#link.closed) return false
    reply?.onReleased?.()
    this.#finish(signal.aborted ? toDpsError(signal.reason).code : 'UNAVAILABLE')
    return true
  }

  #finish(code: string): void {
    if (this.#done) return
    this.#done = true
    this.#deadline.clear()
    const { log } = this.#init
    // Check the log level first, because this runs for every chunk.
    if (log.isLevelEnabled('debug')) {
      const duration_ms = Math.round(performance.now() - this.#beganMs)
      const fields = { component: 'calls', ...this.#logFields(), code, duration_ms }
      log.debug(fields, 'a call completed')
      for (const trace_id of this.#header.otherTraceIds ?? []) {
        log.debug({ ...fields, trace_id }, 'a shared call completed')
      }
    }
    this.#init.onDone(code)
  }
}
