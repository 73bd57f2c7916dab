import type { MonotonicClock } from '../../base/index.js'

/** A batch should take about this long. A cut then loses little, and other calls don't wait long behind it. */
const BATCH_MS = 1_000
/** Only a batch that takes longer than this makes the next ones smaller, because a part of the time is the node's. */
const SLOW_MS = 3_000
const FIRST_BYTES = 512 * 1024
const BYTES_MIN = 32 * 1024

/** The most bytes of small files for one call. It follows the speed of the line in one direction. */
export class BatchSize {
  readonly #maxBytes: number
  readonly #clock: MonotonicClock
  #bytes = FIRST_BYTES

  constructor(maxBytes: number, clock: MonotonicClock) {
    this.#maxBytes = maxBytes
    this.#clock = clock
  }

  get bytes(): number {
    return Math.min(this.#maxBytes, Math.max(BYTES_MIN, this.#bytes))
  }

  /** Runs a call that transfers so many bytes, and learns from its time. */
  async measure<T>(sizeBytes: number, call: () => Promise<T>): Promise<T> {
    const startMs = this.#clock.monotonicMs()
    let hasArrived = false
    try {
      const result = await call()
      hasArrived = true
      return result
    } finally {
      const tookMs = Math.max(1, this.#clock.monotonicMs() - startMs)
      const fitting = Math.floor((sizeBytes * BATCH_MS) / tookMs)
      if (tookMs > SLOW_MS && sizeBytes > BYTES_MIN) this.#bytes = Math.min(this.#bytes, fitting)
      else if (hasArrived) this.#bytes = Math.max(this.#bytes, fitting)
    }
  }
}
