/**
 * The pipeline that every call goes through, regardless of protocol: authentication, authorization,
 * admission control, execution, auditing and error mapping.
 */

import { CALLS_MAX, fromConnectError } from '../../api-protocol/index.js'
import {
  DiskFullError,
  DpsError,
  type Party,
  systemClock,
  type WallClock,
} from '../../base/index.js'
import { NOBODY, type Principal, partyOf, seesEverything } from '../access/principal.js'
import type { StaleReads } from '../access/stale-reads.js'
import { CALL_BYTES, CallMemory, type MemoryBudget, TooManyError } from '../limits/budget.js'
import type { ApiCall } from './api-call.js'
import type { CallRecorder } from './call-recorder.js'
import { visibleError } from './visible-errors.js'

/**
 * Turns a disk-full error into an explanation for the caller. If `isLimited` is set, the
 * explanation must not reveal other users' files.
 */
export type ExplainFull = (
  error: DiskFullError,
  caller: { isLimited: boolean },
) => Promise<DpsError>

/**
 * Runs calls through the common pipeline, and tracks the running ones so that they can be limited
 * and cancelled.
 */
export class CallRunner {
  readonly #explainFull: ExplainFull | undefined
  readonly #recorder: CallRecorder
  readonly #budget: MemoryBudget
  readonly #clock: WallClock
  readonly #staleReads: StaleReads | undefined
  readonly #running = new Set<ApiCall>()
  /** Number of running calls per connection. */
  readonly #counts = new Map<object, number>()
  #stopReason: DpsError | undefined

  /**
   * Creates a runner and registers its set of running calls with `recorder`.
   *
   * @param clock the clock that decides when rights expire
   * @param staleReads if undefined, all reads are linearizable
   */
  constructor(
    recorder: CallRecorder,
    budget: MemoryBudget,
    clock: WallClock = systemClock,
    explainFull?: ExplainFull,
    staleReads?: StaleReads,
  ) {
    this.#budget = budget
    this.#clock = clock
    this.#explainFull = explainFull
    this.#staleReads = staleReads
    this.#recorder = recorder
    recorder.running = this.#running
  }

  /**
   * Runs a call. Any failure is reported as a `DpsError`, which the caller then sends in its own
   * protocol.
   *
   * `work` starts synchronously, unless authentication is asynchronous. If the call is cancelled or
   * its deadline passes, the promise rejects immediately without waiting for `work`.
   */
  async run<T>(call: ApiCall, work: () => Promise<T>): Promise<T> {
    call.explain = (error) => this.#explain(error, call)
    try {
      const principal =
        call.admission === 'twice' ? this.#authenticateAsStranger(call) : call.authenticate()
      // Avoid `await` where possible, because its overhead is noticeable for most calls.
      call.principal = principal instanceof Promise ? await principal : principal
      call.authorise()
      this.#admit(call)
      call.beginDeadline((call.principal.expiresAtMs ?? Infinity) - this.#clock.now())
      const result = await this.#untilCancelled(call, () => this.#begin(call, work))
      this.#recorder.record(call)
      return result
    } catch (thrown) {
      const error = fromConnectError(thrown)
      this.#recorder.record(call, error, thrown)
      const explained = this.#explain(error, call)
      throw explained instanceof Promise ? await explained : explained
    } finally {
      call.isOver = true
      this.#leave(call)
    }
  }

  async #authenticateAsStranger(call: ApiCall): Promise<Principal> {
    const party = partyOf(NOBODY, call.from)
    this.#take(party, CALL_BYTES)
    try {
      return await call.authenticate()
    } finally {
      this.#budget.calls.add(party, -CALL_BYTES)
    }
  }

  #explain<T>(error: T, call: ApiCall): T | DpsError | Promise<DpsError> {
    if (!(error instanceof DpsError)) return error
    const { principal } = call
    const isLimited = !principal.verbs.has('read') || !seesEverything(principal)
    if (error instanceof DiskFullError && this.#explainFull !== undefined)
      return this.#explainFull(error, { isLimited })
    return isLimited ? visibleError(error, call) : error
  }

  /** Starts the call's work, applying the stale read rules for a node without a quorum. */
  #begin<T>(call: ApiCall, work: () => Promise<T>): Promise<T> {
    const staleReads = this.#staleReads
    if (staleReads === undefined) return work()
    const { principal, reportStale, options } = call
    if (call.verb !== 'probe' && staleReads.isOverdue(principal)) {
      // If the confirmation reveals that the caller's rights have changed, the call is cancelled
      // while it waits.
      return staleReads.confirm(options).then(() => {
        options.signal.throwIfAborted()
        return work()
      })
    }
    if (reportStale !== undefined) options.onStale = () => reportStale(staleReads.sinceMs)
    return work()
  }

  /** Cancels all running calls and rejects new ones with `reason`. */
  stop(reason: DpsError): void {
    this.#stopReason = reason
    for (const call of [...this.#running]) call.cancel(reason)
  }

  /**
   * Aborts the running calls of principals whose rights were revoked or changed.
   * @param successorOf returns the new principal if only the folders have changed. A call that it
   *   may make too keeps running
   */
  cancelCallsOf(
    principals: Pick<ReadonlySet<Principal>, 'has'>,
    successorOf: (principal: Principal) => Principal | undefined = () => undefined,
  ): void {
    for (const call of [...this.#running]) {
      if (!principals.has(call.principal) || call.outlivesRights) continue
      const successor = successorOf(call.principal)
      if (successor !== undefined && call.continueAs(successor)) continue
      const what = `the permissions of ${call.principal.name} have changed`
      call.cancel(
        successor
          ? new DpsError('UNAVAILABLE', what, { hint: 'a folder may have been moved; try again' })
          : new DpsError('UNAUTHENTICATED', what, { hint: 'log in again' }),
      )
    }
  }

  /**
   * Returns whether the principal has a running call that is allowed to continue after its rights
   * are revoked.
   */
  isOutlived(principal: Principal): boolean {
    return [...this.#running].some((call) => call.outlivesRights && call.principal === principal)
  }

  /**
   * Admits a call and charges its memory to the caller's party.
   *
   * @throws RESOURCE_EXHAUSTED if too many calls are running
   */
  #admit(call: ApiCall): void {
    const { principal, connection, options } = call
    if (this.#stopReason !== undefined) throw this.#stopReason
    // The client may have disconnected already.
    options.signal.throwIfAborted()
    const ofConnection = this.#counts.get(connection) ?? 0
    if (ofConnection >= CALLS_MAX)
      throw tooMany(`more than ${CALLS_MAX} concurrent calls on one connection`)
    const party = partyOf(principal, call.from)
    if (call.admission === 'always') this.#budget.calls.add(party, bytesOf(call))
    else this.#take(party, bytesOf(call))
    call.memory = new CallMemory(this.#budget, party, call.client)
    this.#running.add(call)
    this.#counts.set(connection, ofConnection + 1)
  }

  /**
   * Charges memory to a party, or rejects the call if the budget is exhausted. Calls are not
   * queued, because a waiting call would use this memory too.
   */
  #take(party: Party, bytes: number): void {
    const { calls } = this.#budget
    if (!calls.fits(party, bytes)) {
      throw tooMany(`too many concurrent calls from ${party.member ?? party.name}`)
    }
    calls.add(party, bytes)
  }

  #leave(call: ApiCall): void {
    if (!this.#running.delete(call)) return
    call.deadline?.clear()
    const count = this.#counts.get(call.connection)! - 1
    if (count === 0) this.#counts.delete(call.connection)
    else this.#counts.set(call.connection, count)
    this.#budget.calls.add(call.memory.party, -bytesOf(call))
  }

  #untilCancelled<T>(call: ApiCall, work: () => Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      call.onCancel = (reason) => {
        // Release the call's slot immediately, so that the client can use it for its next call.
        this.#leave(call)
        reject(reason)
      }
      const working = work()
      // Release the working memory only when the work settles. If cancellation released it, a
      // client could start unlimited work by cancelling each call immediately.
      const endWork = () => call.memory.endWork()
      working.then(endWork, endWork)
      working.then(resolve, reject)
    })
  }
}

function bytesOf({ arrivingBytes }: ApiCall): number {
  return Math.max(CALL_BYTES, arrivingBytes)
}

function tooMany(what: string): DpsError {
  return new TooManyError(`api: ${what}`, {
    reason: 'TOO_MANY_CALLS',
    hint: 'wait for some of the calls to finish, then try again',
    retryAfterS: 1,
  })
}
