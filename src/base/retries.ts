import { type AbortOptions, delay } from './abort.js'
import { MINUTE_MS } from './clock.js'

const WAIT_MIN_MS = 100
const WAIT_MAX_MS = 5_000
/** An attempt that has lasted this long has worked, so its failure begins another outage. */
const WORKING_MS = MINUTE_MS

export interface RetriesInit extends AbortOptions {
  /** How long one outage may last. */
  forMs: number
  /** Called at the first failure of each outage, so that a person can be told. */
  onOutage(error: unknown): void
}

/** Lets a long job wait through outages, with exponential backoff. Calls that run at the same time share one. */
export class Retries {
  readonly #init: RetriesInit
  /** By `performance.now`. Undefined while all is well. */
  #outage: { sinceMs: number; failedAtMs: number } | undefined

  constructor(init: RetriesInit) {
    this.#init = init
  }

  /** Resolves when the next attempt should begin. @throws `error` if the outage has lasted too long, or the signal's reason */
  async after(error: unknown): Promise<void> {
    const { forMs, onOutage, ...options } = this.#init
    options.signal?.throwIfAborted()
    const nowMs = performance.now()
    if (this.#outage === undefined || nowMs - this.#outage.failedAtMs > WORKING_MS) {
      this.#outage = { sinceMs: nowMs, failedAtMs: nowMs }
      onOutage(error)
    }
    this.#outage.failedAtMs = nowMs
    const lastedMs = nowMs - this.#outage.sinceMs
    if (lastedMs >= forMs) throw error
    await delay(Math.min(WAIT_MAX_MS, WAIT_MIN_MS + lastedMs / 2), options)
  }

  /** Ends the outage. */
  noteProgress(): void {
    this.#outage = undefined
  }
}
