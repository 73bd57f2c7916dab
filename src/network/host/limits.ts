/** Limits how often one IP address may connect, with a token bucket for each address. */
import { LRUCache } from 'lru-cache'
import type { Clock } from '../../base/index.js'
import { isLoopback, networkOf } from '../../parsing/index.js'

export interface InboundLimiterInit {
  /**
   * Average number of connections per second that one IP address may open.
   * @default 10
   */
  perSecond?: number
  /**
   * Number of connections that one IP address may open in a burst after being idle.
   * @default 30
   */
  burst?: number
  /**
   * The rate limit for loopback addresses, which is higher because all nodes and tests on this
   * machine share them.
   * @default 1000
   */
  loopbackPerSecond?: number
  /**
   * Maximum number of addresses to track. The least recently used address is evicted first.
   * @default 4096
   */
  addressesMax?: number
}

interface Bucket {
  tokens: number
  atMs: number
}

/** Rate-limits incoming connections per IP address, using token buckets. */
export class InboundLimiter {
  readonly #clock: Clock
  readonly #perSecond: number
  readonly #burst: number
  readonly #loopbackPerSecond: number
  readonly #buckets: LRUCache<string, Bucket>

  constructor(clock: Clock, init: InboundLimiterInit = {}) {
    this.#clock = clock
    this.#perSecond = init.perSecond ?? 10
    this.#burst = init.burst ?? 30
    this.#loopbackPerSecond = init.loopbackPerSecond ?? 1000
    this.#buckets = new LRUCache({ max: init.addressesMax ?? 4096 })
  }

  /** Checks whether to accept a connection from this IP address, and consumes one token if so. */
  admit(address: string): boolean {
    const loopback = isLoopback(address)
    const rate = loopback ? this.#loopbackPerSecond : this.#perSecond
    const burst = loopback ? this.#loopbackPerSecond : this.#burst
    const key = networkOf(address)
    const now = this.#clock.monotonicMs()
    const bucket = this.#buckets.get(key) ?? { tokens: burst, atMs: now }
    bucket.tokens = Math.min(burst, bucket.tokens + ((now - bucket.atMs) / 1000) * rate)
    bucket.atMs = now
    const admitted = bucket.tokens >= 1
    if (admitted) bucket.tokens -= 1
    this.#buckets.set(key, bucket)
    return admitted
  }
}
