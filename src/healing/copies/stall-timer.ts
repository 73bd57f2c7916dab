/** Tells work that makes progress from work that has stalled. */
import type { MonotonicClock } from '../../base/index.js'

/** Measures the time since the remaining amount of some work last decreased. */
export class StallTimer {
  readonly #clock: MonotonicClock
  #leftBytes = 0
  #progressMs = 0

  constructor(clock: MonotonicClock) {
    this.#clock = clock
  }

  /** Records the bytes that are left, and returns for how long their number has not decreased. */
  stalledMs(leftBytes: number): number {
    const nowMs = this.#clock.monotonicMs()
    if (this.#leftBytes === 0 || leftBytes < this.#leftBytes) this.#progressMs = nowMs
    this.#leftBytes = leftBytes
    return nowMs - this.#progressMs
  }
}
