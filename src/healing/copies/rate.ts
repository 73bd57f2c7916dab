/** Measures the speed at which copies are made, as an average over the last minute of work. */
import type { MonotonicClock } from '../../base/index.js'

/** After a pause of this length, the measurement starts again. */
const PAUSE_MS = 10_000
const AVERAGE_MS = 60_000
/** The average is reported only after this time, because a shorter one is not reliable. */
const ENOUGH_MS = 2_000
/** A few small files say how little there was to copy, not how fast it goes. */
const ENOUGH_BYTES = 1024 * 1024

export class CopyRate {
  readonly #clock: MonotonicClock
  #startMs = 0
  #lastMs = Number.NEGATIVE_INFINITY
  #bytes = 0
  #bytesPerSecond = 0

  constructor(clock: MonotonicClock) {
    this.#clock = clock
  }

  /** 0 while it is not known. */
  get bytesPerSecond(): number {
    return this.#bytesPerSecond
  }

  add(bytes: number): void {
    const nowMs = this.#clock.monotonicMs()
    if (nowMs - this.#lastMs > PAUSE_MS) {
      // These bytes don't count, because the start of their transfer is not known.
      this.#startMs = nowMs
      this.#bytes = 0
    } else {
      this.#bytes += bytes
    }
    this.#lastMs = nowMs
    const tookMs = nowMs - this.#startMs
    const isEnough = tookMs >= ENOUGH_MS && this.#bytes >= ENOUGH_BYTES
    if (isEnough) this.#bytesPerSecond = (this.#bytes / tookMs) * 1000
    if (tookMs < AVERAGE_MS) return
    this.#startMs = nowMs - tookMs / 2
    this.#bytes /= 2
  }
}
