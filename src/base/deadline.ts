import { setMaxListeners } from 'node:events'
import { type AbortOptions, childController } from './abort.js'
import { type MonotonicClock, systemTime, TIMER_MS_MAX, type Timers } from './clock.js'
import { DpsError } from './errors.js'

export interface DeadlineOptions extends AbortOptions {
  /** @default the system's */
  time?: { clock: MonotonicClock; timers: Pick<Timers, 'after'> }
}

/** Limits the time of a call, over all its attempts. It also passes when its signal aborts. Must be cleared at the end. */
export class Deadline {
  /** The latest failure of an attempt, for `errorOf`. */
  lastError: unknown
  readonly #time: NonNullable<DeadlineOptions['time']>
  readonly #endMs: number
  readonly #errorOf: (lastError: unknown) => unknown
  readonly #signal: AbortSignal | undefined
  readonly #onAbort = () => this.#pass(this.#signal!.reason)
  #cancelTimer!: () => void
  #reason: { error: unknown } | undefined
  #waiting: ((reason: unknown) => void) | undefined

  /** @param errorOf returns the reason, when the time is over */
  constructor(
    timeoutMs: number,
    errorOf: (lastError: unknown) => unknown,
    { signal, time = systemTime }: DeadlineOptions = {},
  ) {
    this.#time = time
    this.#endMs = time.clock.monotonicMs() + timeoutMs
    this.#errorOf = errorOf
    this.#signal = signal
    this.#arm(timeoutMs)
    if (signal?.aborted) this.#onAbort()
    else if (signal !== undefined) {
      // Many calls often share one signal. Without this, Node.js warns about a leak.
      setMaxListeners(0, signal)
      signal.addEventListener('abort', this.#onAbort)
    }
  }

  /** In milliseconds, at least 1. */
  leftMs(): number {
    return Math.max(1, this.#endMs - this.#time.clock.monotonicMs())
  }

  /** @throws the reason if the deadline has passed */
  check(): void {
    if (this.#reason !== undefined) throw this.#reason.error
  }

  /** Calls `giveUp` with the reason when the deadline passes, or at once if it has. It replaces the one before. */
  onPassed(giveUp: (reason: unknown) => void): void {
    if (this.#reason !== undefined) giveUp(this.#reason.error)
    else this.#waiting = giveUp
  }

  /**
   * Settles like the promise, or rejects when the deadline passes. Only one call may wait at a time.
   *
   * @param onPassed cancels the work, if that is possible
   */
  race<T>(promise: Promise<T>, onPassed?: (reason: unknown) => void): Promise<T> {
    return new Promise((resolve, reject) => {
      promise.then(resolve, reject)
      this.onPassed((reason) => {
        reject(reason)
        onPassed?.(reason)
      })
    })
  }

  /** Lets it pass now. */
  exceed(): void {
    this.#pass(this.#errorOf(this.lastError))
  }

  clear(): void {
    this.#cancelTimer()
    this.#waiting = undefined
    this.#signal?.removeEventListener('abort', this.#onAbort)
  }

  #arm(ms: number): void {
    const fire = () => (ms > TIMER_MS_MAX ? this.#arm(ms - TIMER_MS_MAX) : this.exceed())
    this.#cancelTimer = this.#time.timers.after(Math.min(ms, TIMER_MS_MAX), fire)
  }

  #pass(error: unknown): void {
    if (this.#reason !== undefined) return
    this.#reason = { error }
    this.#waiting?.(error)
  }
}

/** The usual error of a deadline. @param what begins its message */
export function noAnswer(what: string, ms: number): DpsError {
  return new DpsError('DEADLINE_EXCEEDED', `${what}: no answer in ${ms} ms`)
}

/**
 * Runs `work` with a deadline. After `ms` milliseconds its signal aborts, and this rejects with
 * DEADLINE_EXCEEDED and a message that begins with `what`.
 */
export async function withDeadline<T>(
  ms: number,
  what: string,
  work: (signal: AbortSignal) => Promise<T>,
  { signal }: AbortOptions = {},
): Promise<T> {
  const controller = childController()
  const deadline = new Deadline(ms, () => noAnswer(what, ms), { signal })
  if (signal?.aborted) controller.abort(signal.reason)
  try {
    return await deadline.race(work(controller.signal), (reason) => controller.abort(reason))
  } finally {
    deadline.clear()
  }
}
