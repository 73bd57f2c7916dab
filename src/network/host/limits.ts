/** Limits how often one IP address may connect, with a token bucket for each address. */
import { LRUCache } from 'lru-cache'
import type { Clock } from '../../base/index.js'
import { isLoopback, networkOf } from '../../parsing/index.js'

export interface InboundLimiterInit {
  /** Connections per second that one address may open on average. @default 10 */
  perSecond?: number
  /** Connections that one address may open at once after a pause. @default 30 */
  burst?: number
  /**
   * The rate for loopback addresses, which many nodes and tests on this machine share.
   * @default 1000
   */
  loopbackPerSecond?: number
  /** Number of addresses to remember. The one unused for longest is removed first. @default 4096 */
  addressesMax?: number
}

interface Bucket {
  tokens: number
  atMs: number
}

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

  /** Whether to accept a connection from this IP address. If so, it uses up one token. */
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
