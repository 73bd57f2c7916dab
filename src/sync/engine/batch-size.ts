import type { MonotonicClock } from '../../base/index.js'

/**
 * Target duration of a batch transfer, in milliseconds. At this length, a dropped connection loses
 * little work and other calls are not delayed for long.
 */
const BATCH_MS = 1_000
/**
 * Duration, in milliseconds, above which a batch counts as slow and the batch size is reduced. It
 * exceeds the target duration because part of the time is spent in the node.
 */
const SLOW_MS = 3_000
const FIRST_BYTES = 512 * 1024
const BYTES_MIN = 32 * 1024

/**
 * Adapts the maximum size of a batch of small files to the measured speed of the connection in one
 * direction.
 */
export class BatchSize {
  readonly #maxBytes: number
  readonly #clock: MonotonicClock
  #bytes = FIRST_BYTES

  constructor(maxBytes: number, clock: MonotonicClock) {
    this.#maxBytes = maxBytes
    this.#clock = clock
  }

  /** Current maximum size, in bytes, of the files in one batch. */
  get bytes(): number {
    return Math.min(this.#maxBytes, Math.max(BYTES_MIN, this.#bytes))
  }

  /**
   * Runs a call that transfers `sizeBytes`, and adjusts the batch size according to how long it
   * took.
   */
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
