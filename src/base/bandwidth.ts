import { type AbortOptions, delay } from './abort.js'

/**
 * Burst size of the rate limit, expressed as time: after an idle period, this many milliseconds'
 * worth of bytes may be sent at once.
 */
const BURST_MS = 250

/**
 * A token-bucket rate limiter that caps the combined average rate of all transfers that share it.
 */
export class BandwidthLimit {
  readonly #bytesPerMs: number
  /**
   * Monotonic time at which the bytes taken so far will have been paid off at the configured rate.
   */
  #paidAtMs = 0

  /**
   * Creates a limiter with the given rate.
   * @param bytesPerSecond the maximum average rate, or 0 for no limit
   */
  constructor(bytesPerSecond: number) {
    this.#bytesPerMs = bytesPerSecond / 1000
  }

  /** Waits until the rate limit allows transferring `bytes` more bytes. */
  async take(bytes: number, options: AbortOptions): Promise<void> {
    if (this.#bytesPerMs === 0) return
    const nowMs = performance.now()
    this.#paidAtMs = Math.max(this.#paidAtMs, nowMs - BURST_MS) + bytes / this.#bytesPerMs
    if (this.#paidAtMs > nowMs) await delay(this.#paidAtMs - nowMs, options)
  }

  /** Splits `bytes` into pieces and yields each piece as soon as the rate limit allows. */
  async *slices(bytes: Uint8Array, options: AbortOptions): AsyncGenerator<Uint8Array> {
    const step = Math.ceil(this.#bytesPerMs * BURST_MS) || bytes.length
    for (let at = 0; at < bytes.length; at += step) {
      const slice = bytes.subarray(at, at + step)
      await this.take(slice.length, options)
      yield slice
    }
  }
}
