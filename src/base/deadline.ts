import { setMaxListeners } from 'node:events'
import { type AbortOptions, childController } from './abort.js'
import { type MonotonicClock, systemTime, TIMER_MS_MAX, type Timers } from './clock.js'
import { DpsError } from './errors.js'

export interface DeadlineOptions extends AbortOptions {
  /**
   * Creates the error to report on timeout.
   * @default a `TimeoutError`, which libp2p and `toDpsError` recognise by its name
   */
  errorOf?: (lastError: unknown) => unknown
  /**
   * The clock and timers to use.
   * @default the system's
   */
  time?: { clock: MonotonicClock; timers: Pick<Timers, 'after'> }
}

/**
 * An overall time limit for a call, including all of its retries. The deadline also expires when
 * its parent signal aborts. The caller must call `clear` when done, which {@link withDeadline} does
 * for a single function.
 *
 * Use this for every deadline. `AbortSignal.timeout` can't be cancelled, and combining it with a
 * long-lived signal leaks memory in Node.js 20.
 */
export class Deadline {
  /**
   * The error of the most recent failed attempt. It is passed to `errorOf` when the deadline
   * expires.
   */
  lastError: unknown
  readonly #time: NonNullable<DeadlineOptions['time']>
  readonly #timeoutMs: number
  readonly #errorOf: (lastError: unknown) => unknown
  readonly #signal: AbortSignal | undefined
  readonly #onAbort = () => this.#pass(this.#signal!.reason)
  #endMs: number
  #controller: AbortController | undefined
  #cancelTimer!: () => void
  #reason: { error: unknown } | undefined
  #waiting: ((reason: unknown) => void) | undefined

  /** Starts a deadline that expires after `timeoutMs` milliseconds. */
  constructor(timeoutMs: number, { signal, errorOf, time = systemTime }: DeadlineOptions = {}) {
    this.#time = time
    this.#timeoutMs = timeoutMs
    this.#endMs = time.clock.monotonicMs() + timeoutMs
    this.#errorOf =
      errorOf ?? (() => new DOMException(`no response within ${timeoutMs} ms`, 'TimeoutError'))
    this.#signal = signal
    this.#arm(timeoutMs)
    if (signal?.aborted) this.#onAbort()
    else if (signal !== undefined) {
      // Many calls often share one signal. Without this, Node.js warns about a leak.
      setMaxListeners(0, signal)
      signal.addEventListener('abort', this.#onAbort)
    }
  }

  /** A signal that aborts with the deadline's error. It is created on first use. */
  get signal(): AbortSignal {
    this.#controller ??= childController()
    if (this.#reason !== undefined) this.#controller.abort(this.#reason.error)
    return this.#controller.signal
  }

  /** Returns the remaining time in milliseconds. The result is always at least 1. */
  remainingMs(): number {
    return Math.max(1, this.#endMs - this.#time.clock.monotonicMs())
  }

  /** Throws the timeout error or the abort reason if the deadline has expired. */
  check(): void {
    if (this.#reason !== undefined) throw this.#reason.error
  }

  /**
   * Registers `giveUp` to be called with the error when the deadline expires, or calls it
   * immediately if it already has. Replaces any previously registered callback.
   */
  onExpired(giveUp: (reason: unknown) => void): void {
    if (this.#reason !== undefined) giveUp(this.#reason.error)
    else this.#waiting = giveUp
  }

  /**
   * Waits for `promise`, but rejects if the deadline expires first. Only one call may wait at a
   * time.
   *
   * @param onExpired called on expiry, to cancel the work where possible
   */
  race<T>(promise: Promise<T>, onExpired?: (reason: unknown) => void): Promise<T> {
    return new Promise((resolve, reject) => {
      promise.then(resolve, reject)
      this.onExpired((reason) => {
        reject(reason)
        onExpired?.(reason)
      })
    })
  }

  /**
   * Starts the time limit again, which makes it an idle timeout. An expired deadline stays expired.
   * Must not be called after {@link clear}.
   */
  restart(): void {
    this.#cancelTimer()
    this.#endMs = this.#time.clock.monotonicMs() + this.#timeoutMs
    this.#arm(this.#timeoutMs)
  }

  /** Expires the deadline immediately. */
  expire(): void {
    this.#pass(this.#errorOf(this.lastError))
  }

  /** Cancels the timer and removes the callback and the abort listener. */
  clear(): void {
    this.#cancelTimer()
    this.#waiting = undefined
    this.#signal?.removeEventListener('abort', this.#onAbort)
  }

  #arm(ms: number): void {
    const fire = () => (ms > TIMER_MS_MAX ? this.#arm(ms - TIMER_MS_MAX) : this.expire())
    this.#cancelTimer = this.#time.timers.after(Math.min(ms, TIMER_MS_MAX), fire)
  }

  #pass(error: unknown): void {
    if (this.#reason !== undefined) return
    this.#reason = { error }
    this.#waiting?.(error)
    this.#controller?.abort(error)
  }
}

/**
 * Creates the standard DEADLINE_EXCEEDED error for an operation that timed out after `ms`
 * milliseconds.
 * @param what the prefix of the error message
 */
export function timeoutError(what: string, ms: number): DpsError {
  return new DpsError('DEADLINE_EXCEEDED', `${what}: no response within ${ms} ms`)
}

/**
 * Runs `work` with a timeout. After `ms` milliseconds, the signal passed to `work` aborts, and the
 * call rejects with DEADLINE_EXCEEDED and a message that starts with `what`.
 */
export async function withDeadline<T>(
  ms: number,
  what: string,
  work: (signal: AbortSignal) => Promise<T>,
  { signal }: AbortOptions = {},
): Promise<T> {
  const deadline = new Deadline(ms, { signal, errorOf: () => timeoutError(what, ms) })
  try {
    return await deadline.race(work(deadline.signal))
  } finally {
    deadline.clear()
  }
}
