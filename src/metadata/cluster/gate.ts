/** Limits how often strangers may try to join. This slows down guessing of secrets and floods of requests. */
import { DpsError, type MonotonicClock } from '../../base/index.js'

export interface JoinGateInit {
  /** Attempts per minute of one peer. @default 10 */
  perPeer?: number
  /** Attempts per minute of all peers together, because new peer ids cost nothing. @default 120 */
  overall?: number
}

const WINDOW_MS = 60_000

export class JoinGate {
  readonly #clock: MonotonicClock
  readonly #init: Required<JoinGateInit>
  /**
   * Attempts since the current window began. Cleared with each window, so that many peer ids can't fill the
   * memory.
   */
  readonly #attempts = new Map<string, number>()
  #all = 0
  #sinceMs = Number.NEGATIVE_INFINITY

  constructor(clock: MonotonicClock, init: JoinGateInit = {}) {
    this.#clock = clock
    this.#init = { perPeer: 10, overall: 120, ...init }
  }

  /** @throws RESOURCE_EXHAUSTED if this peer, or all peers together, have made too many attempts */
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
