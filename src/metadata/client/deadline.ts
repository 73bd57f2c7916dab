import { type Clock, DpsError, type Timers, toDpsError } from '../../base/index.js'

export interface DeadlineComponents {
  clock: Pick<Clock, 'monotonicMs'>
  timers: Pick<Timers, 'after'>
}

/**
 * Deadlines with the same timeout. They end in the order in which they began, so one timer serves all of
 * them. For thousands of concurrent calls, a timer for each would cost more than many of the calls
 * themselves.
 */
export class Deadlines {
  readonly #components: DeadlineComponents
  readonly #timeoutMs: number
  /** In the order in which they end. */
  readonly #open = new Set<Deadline>()
  #cancel: (() => void) | undefined
  /** Keeps the timer when no deadline is open, because the next one will begin soon. */
  #lingers: boolean

  constructor(components: DeadlineComponents, timeoutMs: number, lingers: boolean) {
    this.#components = components
    this.#timeoutMs = timeoutMs
    this.#lingers = lingers
  }

  begin(signal?: AbortSignal): Deadline {
    const deadline = new Deadline(this, this.#components.clock, this.#timeoutMs, signal)
    this.#open.add(deadline)
    if (this.#cancel === undefined) this.#arm(this.#timeoutMs)
    return deadline
  }

  set lingers(lingers: boolean) {
    this.#lingers = lingers
    this.#rest()
  }

  /** Removes a deadline that has passed or is no longer needed. */
  end(deadline: Deadline): void {
    this.#open.delete(deadline)
    this.#rest()
  }

  #rest(): void {
    if (this.#lingers || this.#open.size > 0) return
    this.#cancel?.()
    this.#cancel = undefined
  }

  #arm(waitMs: number): void {
    this.#cancel = this.#components.timers.after(waitMs, () => this.#check())
  }

  #check(): void {
    this.#cancel = undefined
    for (const deadline of this.#open) {
      if (!deadline.isDue) {
        this.#arm(deadline.leftMs())
        return
      }
      deadline.exceed()
    }
  }
}

/** Limits the total time of a call over all its attempts. Must be cleared at the end. */
export class Deadline {
  readonly #deadlines: Deadlines
  readonly #clock: DeadlineComponents['clock']
  readonly #timeoutMs: number
  readonly #endMs: number
  readonly #offSignal: (() => void) | undefined
  #reason: { error: unknown } | undefined
  #waiting: ((reason: unknown) => void) | undefined
  /** The latest failure, used as the cause of the final error. */
  lastError: unknown
  /** The hint of the error if the deadline passes. */
  hint = 'it may still be done later'

  constructor(
    deadlines: Deadlines,
    clock: DeadlineComponents['clock'],
    timeoutMs: number,
    signal: AbortSignal | undefined,
  ) {
    this.#deadlines = deadlines
    this.#clock = clock
    this.#timeoutMs = timeoutMs
    this.#endMs = clock.monotonicMs() + timeoutMs
    this.#offSignal = signal && this.#heed(signal)
  }

  #heed(signal: AbortSignal): () => void {
    const onAbort = () => this.#expire(signal.reason)
    if (signal.aborted) onAbort()
    else signal.addEventListener('abort', onAbort, { once: true })
    return () => signal.removeEventListener('abort', onAbort)
  }

  leftMs(): number {
    return Math.max(1, this.#endMs - this.#clock.monotonicMs())
  }

  get isDue(): boolean {
    return this.#clock.monotonicMs() >= this.#endMs
  }

  /** @throws DEADLINE_EXCEEDED or the signal's reason if the deadline has passed */
  check(): void {
    if (this.#reason !== undefined) throw this.#reason.error
  }

  /**
   * Settles like the promise, or rejects when the deadline passes. The underlying work continues then. Only
   * one call may wait at a time.
   *
   * @param onExpired cancels the work, if that is possible
   */
  race<T>(promise: Promise<T>, onExpired?: () => void): Promise<T> {
    if (this.#reason !== undefined) {
      promise.catch(() => {})
      onExpired?.()
      return Promise.reject(this.#reason.error)
    }
    return new Promise((resolve, reject) => {
      this.#waiting = (reason) => {
        reject(reason)
        onExpired?.()
      }
      promise.then(resolve, reject)
    })
  }

  /**
   * Registers a callback instead of waiting for a promise. It runs once, with the reason, when the deadline
   * passes. Only one may wait at a time.
   */
  onPassed(giveUp: (reason: unknown) => void): void {
    if (this.#reason !== undefined) giveUp(this.#reason.error)
    else this.#waiting = giveUp
  }

  clear(): void {
    this.#deadlines.end(this)
    this.#waiting = undefined
    this.#offSignal?.()
  }

  exceed(): void {
    const last = this.lastError
    const why = last === undefined ? '' : `: ${toDpsError(last).message}`
    const error = new DpsError('DEADLINE_EXCEEDED', `not done within ${this.#timeoutMs} ms${why}`, {
      cause: last,
      hint: this.hint,
    })
    this.#deadlines.end(this)
    this.#expire(error)
  }

  #expire(error: unknown): void {
    if (this.#reason !== undefined) return
    this.#reason = { error }
    this.#waiting?.(error)
  }
}
