/** Measures the rate at which copies are made, averaged over the last minute of activity. */
import type { MonotonicClock } from '../../base/index.js'

/** Idle time after which the measurement restarts. */
const PAUSE_MS = 10_000
const AVERAGE_MS = 60_000
/** Minimum measuring time before a rate is reported, because shorter samples are unreliable. */
const ENOUGH_MS = 2_000
/**
 * Minimum number of bytes that must be copied before a rate is reported. A few small files would
 * say little about the actual throughput.
 */
const ENOUGH_BYTES = 1024 * 1024

/** Computes a moving average of the copy throughput, ignoring idle periods. */
export class CopyRate {
  readonly #clock: MonotonicClock
  #startMs = 0
  #lastMs = Number.NEGATIVE_INFINITY
  #bytes = 0
  #bytesPerSecond = 0

  constructor(clock: MonotonicClock) {
    this.#clock = clock
  }

  /** The measured rate, or 0 if it is not known yet. */
  get bytesPerSecond(): number {
    return this.#bytesPerSecond
  }

  /** Records that `bytes` have just finished copying, and updates the average. */
  add(bytes: number): void {
    const nowMs = this.#clock.monotonicMs()
    if (nowMs - this.#lastMs > PAUSE_MS) {
      // These bytes are not counted, because it is unknown when their transfer started.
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
