import { type AbortOptions, delay } from './abort.js'

/** After a pause, the bytes of this much time may pass at once. */
const BURST_MS = 250

/** A rate limit (token bucket): keeps the average rate of all transfers that share it below a limit. */
export class BandwidthLimit {
  readonly #bytesPerMs: number
  /** When the bytes that were taken so far are paid for. */
  #paidAtMs = 0

  /** @param bytesPerSecond 0: no limit */
  constructor(bytesPerSecond: number) {
    this.#bytesPerMs = bytesPerSecond / 1000
  }

  /** Resolves when so many bytes may pass. */
  async take(bytes: number, options: AbortOptions): Promise<void> {
    if (this.#bytesPerMs === 0) return
    const nowMs = performance.now()
    this.#paidAtMs = Math.max(this.#paidAtMs, nowMs - BURST_MS) + bytes / this.#bytesPerMs
    if (this.#paidAtMs > nowMs) await delay(this.#paidAtMs - nowMs, options)
  }

  /** Yields the bytes in slices, each when it may pass. */
  async *slices(bytes: Uint8Array, options: AbortOptions): AsyncGenerator<Uint8Array> {
    const step = Math.ceil(this.#bytesPerMs * BURST_MS) || bytes.length
    for (let at = 0; at < bytes.length; at += step) {
      const slice = bytes.subarray(at, at + step)
      await this.take(slice.length, options)
      yield slice
    }
  }
}
