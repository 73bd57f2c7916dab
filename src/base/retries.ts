import { type AbortOptions, delay } from './abort.js'
import { MINUTE_MS, type MonotonicClock, systemClock, withoutPauses } from './clock.js'

const WAIT_MIN_MS = 100
const WAIT_MAX_MS = 5_000
/** Of one attempt, at most this much counts, because it may have worked, or the machine may have slept. */
const ATTEMPT_MS_MAX = MINUTE_MS

export interface RetriesInit extends AbortOptions {
  /** How long one outage may last. */
  forMs: number
  /** Called at the first failure of each outage, so that a person can be told. */
  onOutage(error: unknown): void
}

/** Lets a long job wait through outages, with exponential backoff. Calls that run at the same time share one. */
export class Retries {
  readonly #init: RetriesInit
  /** Tells how long the outage has lasted. Undefined while all is well. */
  #outage: MonotonicClock | undefined

  constructor(init: RetriesInit) {
    this.#init = init
  }

  /** Resolves when the next attempt should begin. @throws `error` if the outage has lasted too long, or the signal's reason */
  async after(error: unknown): Promise<void> {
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

  /** Ends the outage. */
  noteProgress(): void {
    this.#outage = undefined
  }
}
