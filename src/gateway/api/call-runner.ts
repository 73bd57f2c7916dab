/**
 * The one way that every call takes, whatever its protocol: authenticate, authorise, limit, run,
 * audit, and map the error.
 */
import { type Clock, DiskFullError, DpsError, systemClock, TIMER_MS_MAX } from '../../base/index.js'
import { CALLS_MAX, fromConnectError } from '../../contract/index.js'
import { networkOf } from '../access/login-limits.js'
import {
  authorise,
  isAnonymous,
  isKnown,
  type Principal,
  seesEverything,
} from '../access/principal.js'
import type { StaleReads } from '../access/stale-reads.js'
import type { ApiCall } from './api-call.js'
import type { CallRecorder } from './call-recorder.js'

/** Largest number of calls that run at the same time, of all clients together. */
const ALL_CALLS_MAX = 4096

/** `isLimited`: the caller may not learn about the files of others. */
export type ExplainFull = (
  error: DiskFullError,
  caller: { isLimited: boolean },
) => Promise<DpsError>

export class CallRunner {
  readonly #explainFull: ExplainFull | undefined
  readonly #recorder: CallRecorder
  readonly #clock: Pick<Clock, 'now'>
  readonly #staleReads: StaleReads | undefined
  readonly #running = new Set<ApiCall>()
  /** Number of running calls by principal, by connection, and for unknown callers by network. */
  readonly #counts = new Map<object | string, number>()
  /** One timer for all calls. It runs at the earliest deadline or before it. */
  #deadlineTimer: NodeJS.Timeout | undefined
  #deadlineMs = 0
  #stopReason: DpsError | undefined

  /**
   * @param clock the time by which rights end
   * @param staleReads undefined: all reads are linearizable
   */
  constructor(
    recorder: CallRecorder,
    clock: Pick<Clock, 'now'> = systemClock,
    explainFull?: ExplainFull,
    staleReads?: StaleReads,
  ) {
    this.#clock = clock
    this.#explainFull = explainFull
    this.#staleReads = staleReads
    this.#recorder = recorder
    recorder.running = this.#running
  }

  /**
   * Runs a call. Always rejects with a `DpsError`, which the caller sends in its own protocol.
   *
   * `work` starts before this returns, unless it takes time to authenticate the caller. When the call is cancelled or its deadline passes, this
   * rejects at once and doesn't wait for `work`.
   */
  async run<T>(call: ApiCall, work: () => Promise<T>): Promise<T> {
    call.explain = (error) => this.#explain(error, call.principal)
    try {
      const principal = call.authenticate()
      // Without `await` if possible, which most calls would notice.
      call.principal = principal instanceof Promise ? await principal : principal
      authorise(call.principal, call)
      const { expiresAtMs } = call.principal
      if (expiresAtMs !== undefined) call.limitTo(expiresAtMs - this.#clock.now())
      this.#admit(call)
      const result = await this.#untilCancelled(call, () => this.#begin(call, work))
      this.#recorder.record(call)
      return result
    } catch (thrown) {
      const error = fromConnectError(thrown)
      this.#recorder.record(call, error, thrown)
      throw error instanceof DiskFullError ? await this.#explain(error, call.principal) : error
    } finally {
      call.isOver = true
      this.#leave(call)
    }
  }

  #explain<T>(error: T, principal: Principal): T | Promise<DpsError> {
    if (!(error instanceof DiskFullError) || this.#explainFull === undefined) return error
    const isLimited = !principal.verbs.has('read') || !seesEverything(principal)
    return this.#explainFull(error, { isLimited })
  }

  /** Starts the work, and applies the rules for a node without a quorum. */
  #begin<T>(call: ApiCall, work: () => Promise<T>): Promise<T> {
    const staleReads = this.#staleReads
    if (staleReads === undefined) return work()
    const { principal, reportStale, options } = call
    if (call.verb !== 'probe' && staleReads.isOverdue(principal)) {
      // If the quorum brings news of changed rights, the call is cancelled meanwhile.
      return staleReads.confirm(options).then(() => {
        options.signal.throwIfAborted()
        return work()
      })
    }
    if (reportStale !== undefined) options.onStale = () => reportStale(staleReads.sinceMs)
    return work()
  }

  /** Cancels all running calls, and refuses new ones with `reason`. */
  stop(reason: DpsError): void {
    this.#stopReason = reason
    for (const call of [...this.#running]) call.cancel(reason)
    clearTimeout(this.#deadlineTimer)
  }

  /** Ends the running calls of principals whose rights have ended or changed. */
  endCallsOf(principals: ReadonlySet<Principal>): void {
    for (const call of [...this.#running]) {
      if (!principals.has(call.principal)) continue
      const what = `the rights of ${call.principal.name} have changed`
      call.cancel(new DpsError('UNAUTHENTICATED', what, { hint: 'log in again' }))
    }
  }

  /** @throws RESOURCE_EXHAUSTED when too many calls are running. */
  #admit(call: ApiCall): void {
    const { principal, connection, options } = call
    if (this.#stopReason !== undefined) throw this.#stopReason
    // The client may have disconnected already.
    options.signal.throwIfAborted()
    const ofPrincipal = this.#counts.get(principal) ?? 0
    const ofConnection = this.#counts.get(connection) ?? 0
    if (this.#running.size >= ALL_CALLS_MAX) throw tooMany(ALL_CALLS_MAX, 'at once')
    if (ofPrincipal >= principal.callsMax) {
      throw tooMany(principal.callsMax, `at once by ${principal.name}`)
    }
    if (ofConnection >= CALLS_MAX) throw tooMany(CALLS_MAX, 'at once on one connection')
    const network = unknownNetworkOf(call)
    if (network !== undefined) {
      const ofNetwork = this.#counts.get(network) ?? 0
      // Unknown callers share a limit. One of them must not keep the others from logging in.
      const max = principal.callsMax / 2
      if (ofNetwork >= max) throw tooMany(max, 'at once from your address without a login')
      this.#counts.set(network, ofNetwork + 1)
    }
    this.#running.add(call)
    this.#counts.set(principal, ofPrincipal + 1)
    this.#counts.set(connection, ofConnection + 1)
    if (call.deadlineMs < Number.POSITIVE_INFINITY) this.#scheduleDeadline(call.deadlineMs)
  }

  #leave(call: ApiCall): void {
    if (!this.#running.delete(call)) return
    this.#release(call.principal)
    this.#release(call.connection)
    const network = unknownNetworkOf(call)
    if (network !== undefined) this.#release(network)
  }

  #release(key: object | string): void {
    const count = this.#counts.get(key)! - 1
    if (count === 0) this.#counts.delete(key)
    else this.#counts.set(key, count)
  }

  #untilCancelled<T>(call: ApiCall, work: () => Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      call.onCancel = (reason) => {
        // At once, so that the client can use the place for its next call.
        this.#leave(call)
        reject(reason)
      }
      work().then(resolve, reject)
    })
  }

  #scheduleDeadline(deadlineMs: number): void {
    if (this.#deadlineTimer !== undefined && this.#deadlineMs <= deadlineMs) return
    clearTimeout(this.#deadlineTimer)
    this.#deadlineMs = deadlineMs
    const leftMs = Math.min(Math.ceil(deadlineMs - performance.now()), TIMER_MS_MAX)
    this.#deadlineTimer = setTimeout(() => this.#checkDeadlines(), Math.max(0, leftMs))
    // The sockets of the running calls keep the process alive, if anything should.
    this.#deadlineTimer.unref()
  }

  #checkDeadlines(): void {
    this.#deadlineTimer = undefined
    const nowMs = performance.now()
    let nextMs = Number.POSITIVE_INFINITY
    for (const call of [...this.#running]) {
      if (call.deadlineMs > nowMs) nextMs = Math.min(nextMs, call.deadlineMs)
      else call.expire()
    }
    if (nextMs < Number.POSITIVE_INFINITY) this.#scheduleDeadline(nextMs)
  }
}

function unknownNetworkOf({ principal, from }: ApiCall): string | undefined {
  if (isKnown(principal) && !isAnonymous(principal)) return undefined
  return `${principal.name} ${principal.callsMax} ${networkOf(from)}`
}

function tooMany(max: number, where: string): DpsError {
  return new DpsError('RESOURCE_EXHAUSTED', `api: more than ${max} calls ${where}`, {
    hint: 'wait until some of them have ended',
  })
}
