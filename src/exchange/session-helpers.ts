/**
 * Decides how long a fetch session relies on helpers, which are the other fetchers that a provider
 * refers it to.
 *
 * A helper may itself be waiting for the provider, so its response time says little about it. What
 * matters is whether the fetch as a whole makes progress. If the fetch stalls, or is much slower
 * than it would be with the provider alone, the session avoids the helper that it has waited for
 * the longest. This is called a strike. Each strike lasts twice as long as the previous one, so the
 * time lost to any number of unresponsive peers grows only logarithmically with the duration of the
 * fetch.
 */
import { MINUTE_MS } from '../base/index.js'
import { AVOIDED_PEERS_MAX, type ShareTerms } from './codec.js'
import type { Attempt, Job } from './session-job.js'

/**
 * Timeout, in milliseconds, for connecting to a helper (another peer fetching the same chunk). It
 * is also how long a fetch may stall before the session stops using a helper.
 */
const HELPER_TIMEOUT_MS = 3_000
const FIRST_STRIKE_MS = 5_000
/**
 * How long to avoid a helper that has failed or is unreachable, for example because of a firewall.
 */
const FAILURE_MS = 5 * MINUTE_MS
/**
 * Slowdown factor at which a fetch stops using helpers, relative to downloading from the provider
 * alone.
 */
const SLOWER_FACTOR = 4
/**
 * Maximum number of referrals for one chunk. After that, the session requires the provider to send
 * the chunk itself.
 */
const REFERRALS_MAX = 3

/** An in-flight request to a helper. */
export interface HelperRequest {
  job: Job
  attempt: Attempt
}

/** A snapshot of the fetch, used to decide which requests to helpers should be cancelled. */
export interface FetchState {
  /** The in-flight requests to helpers, in chunk order. */
  requests: readonly HelperRequest[]
  /**
   * Whether a request to a provider is in flight. If so, asking the provider for more would not
   * speed up the fetch.
   */
  isProviderBusy: boolean
  /** The time at which the most recent chunk arrived. */
  progressMs: number
}

/**
 * Tracks which helpers a fetch session should avoid. All timestamps come from `performance.now`.
 */
export class SessionHelpers {
  /** Total size, in bytes, of all chunks received so far. */
  receivedBytes = 0
  readonly #isConnected: (peerId: string) => boolean
  /** The time at which each avoided helper may be used again, keyed by peer id. */
  readonly #avoided = new Map<string, number>()
  #strikes = 0
  #struckAtMs = Number.NEGATIVE_INFINITY
  /**
   * The most recently measured provider speed, or undefined until a provider has sent a shared
   * chunk.
   */
  #providerBytesPerMs: number | undefined
  #hasProbed = false

  constructor(isConnected: (peerId: string) => boolean) {
    this.#isConnected = isConnected
  }

  /** Returns the referral terms for the next request to a provider for this chunk. */
  termsFor(job: Job, nowMs: number): ShareTerms {
    for (const [peerId, untilMs] of this.#avoided)
      if (untilMs <= nowMs) this.#avoided.delete(peerId)
    const insists = job.referrals >= REFERRALS_MAX || this.#avoided.size > AVOIDED_PEERS_MAX
    return { insists, avoid: insists ? [] : [...this.#avoided.keys()] }
  }

  /** Checks whether the helper is currently excluded from requests. */
  isAvoided(peerId: string): boolean {
    return this.#avoided.has(peerId)
  }

  /** Avoids a helper for five minutes because it responded with an error or with corrupt data. */
  noteFailure(peerId: string, nowMs: number): void {
    this.#avoided.set(peerId, nowMs + FAILURE_MS)
  }

  /** Records the speed at which a provider sent a shared chunk. */
  noteProviderSpeed(bytesPerMs: number): void {
    this.#providerBytesPerMs = bytesPerMs
  }

  /**
   * Returns the requests that should be cancelled now, so that their chunks are requested from a
   * provider again.
   */
  review({ requests, isProviderBusy, progressMs }: FetchState, nowMs: number): HelperRequest[] {
    const late = requests.filter(
      ({ attempt }) => nowMs - attempt.sample.sentMs >= HELPER_TIMEOUT_MS,
    )
    for (const { attempt } of late)
      if (!this.#isConnected(attempt.peer.peerId)) this.noteFailure(attempt.peer.peerId, nowMs)
    const [oldest] = late
    if (oldest && !isProviderBusy && nowMs - this.#struckAtMs >= HELPER_TIMEOUT_MS) {
      const { peer, sample } = oldest.attempt
      const bytesPerMs = (this.receivedBytes - sample.deliveredBefore) / (nowMs - sample.sentMs)
      const isSlow = SLOWER_FACTOR * bytesPerMs < (this.#providerBytesPerMs ?? 0)
      if (isSlow || nowMs - progressMs >= HELPER_TIMEOUT_MS) this.#strike(peer.peerId, nowMs)
      else if (this.#providerBytesPerMs === undefined && !this.#hasProbed) {
        // The helpers can't be compared with the provider until it has sent one chunk.
        this.#hasProbed = true
        oldest.job.referrals = REFERRALS_MAX
        return [oldest]
      }
    }
    return requests.filter(({ attempt }) => this.isAvoided(attempt.peer.peerId))
  }

  #strike(peerId: string, nowMs: number): void {
    if (this.isAvoided(peerId)) return
    this.#struckAtMs = nowMs
    this.#avoided.set(peerId, nowMs + FIRST_STRIKE_MS * 2 ** this.#strikes++)
  }
}
