import { type AbortOptions, delay } from './abort.js'
import { MINUTE_MS, type MonotonicClock, systemClock, withoutPauses } from './clock.js'

const WAIT_MIN_MS = 100
const WAIT_MAX_MS = 5_000
/**
 * Maximum time, in milliseconds, that a single attempt counts towards the duration of an outage. A
 * longer attempt may have made progress, or the machine may have been suspended.
 */
const ATTEMPT_MS_MAX = MINUTE_MS

export interface RetriesInit extends AbortOptions {
  /** Maximum duration of a single outage, in milliseconds, before giving up. */
  forMs: number
  /** Called on the first failure of each outage, so that the user can be notified. */
  onOutage(error: unknown): void
}

/**
 * Lets a long-running job ride out outages by retrying with exponential backoff. Concurrent calls
 * share the same outage.
 */
export class Retries {
  readonly #init: RetriesInit
  /** Measures how long the current outage has lasted. Undefined if there is no outage. */
  #outage: MonotonicClock | undefined

  constructor(init: RetriesInit) {
    this.#init = init
  }

  /**
   * Records a failure and waits until the next attempt should start.
   * @throws `error` if the outage has lasted too long, or the signal's reason on abort
   */
  async waitBeforeRetry(error: unknown): Promise<void> {
    const { forMs, onOutage, ...options } = this.#init
    options.signal?.throwIfAborted()
    if (this.#outage === undefined) {
      this.#outage = withoutPauses(systemClock, ATTEMPT_MS_MAX)
      onOutage(error)
    }
    const lastedMs = this.#outage.monotonicMs()
    if (lastedMs >= forMs) throw error
    await delay(Math.min(WAIT_MAX_MS, WAIT_MIN_MS + lastedMs / 2), options)
  }

  /** Marks the current outage as over, which resets the backoff. */
  noteProgress(): void {
    this.#outage = undefined
  }
}
