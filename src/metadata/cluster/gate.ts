/** Rate-limits join attempts by unknown peers, to slow down secret guessing and request floods. */
import { DpsError, type MonotonicClock } from '../../base/index.js'

export interface JoinGateInit {
  /**
   * Maximum number of attempts per minute from a single peer.
   *
   * @default 10
   */
  perPeer?: number
  /**
   * Maximum number of attempts per minute from all peers combined. This limit is needed because an
   * attacker can generate new peer ids for free.
   *
   * @default 120
   */
  overall?: number
}

const WINDOW_MS = 60_000

/** A fixed-window rate limiter for join requests, with a per-peer limit and an overall limit. */
export class JoinRateLimiter {
  readonly #clock: MonotonicClock
  readonly #init: Required<JoinGateInit>
  /**
   * Number of attempts by each peer in the current window. It is cleared for every window, so that
   * a flood of peer ids can't exhaust memory.
   */
  readonly #attempts = new Map<string, number>()
  #all = 0
  #sinceMs = Number.NEGATIVE_INFINITY

  constructor(clock: MonotonicClock, init: JoinGateInit = {}) {
    this.#clock = clock
    this.#init = { perPeer: 10, overall: 120, ...init }
  }

  /**
   * Counts a join attempt by a peer, or rejects it if a limit has been reached.
   *
   * @throws RESOURCE_EXHAUSTED if this peer, or all peers combined, have made too many attempts
   */
  pass(peerId: string): void {
    const nowMs = this.#clock.monotonicMs()
    if (nowMs - this.#sinceMs >= WINDOW_MS) {
      this.#attempts.clear()
      this.#all = 0
      this.#sinceMs = nowMs
    }
    const mine = this.#attempts.get(peerId) ?? 0
    if (mine >= this.#init.perPeer || this.#all >= this.#init.overall) {
      throw new DpsError('RESOURCE_EXHAUSTED', 'too many attempts to join', {
        hint: 'try again in a minute',
      })
    }
    this.#attempts.set(peerId, mine + 1)
    this.#all++
  }
}
