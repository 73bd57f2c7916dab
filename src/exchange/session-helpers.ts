/**
 * Decides how long a fetch session relies on helpers, which are the other fetchers that a provider refers it to.
 *
 * A helper may itself be waiting for the provider, so the time that it takes says little about it. What counts is whether
 * the fetch as a whole moves. If it stalls, or is much slower than the provider alone would be, the session avoids the helper
 * that it has waited for longest. Each such strike lasts twice as long as the one before, so the time that any number of
 * silent peers can cost grows only with the logarithm of the fetch's duration.
 */
import { MINUTE_MS } from '../base/index.js'
import { AVOIDED_PEERS_MAX, type ShareTerms } from './codec.js'
import type { Attempt, Job } from './session-job.js'

/** A helper gets this long to connect, and a fetch may stall for this long before a strike. */
const PATIENCE_MS = 3_000
const FIRST_STRIKE_MS = 5_000
/** For a helper that has failed or can't be reached, for example because of a firewall. */
const FAILURE_MS = 5 * MINUTE_MS
/** Helpers are used unless the provider alone is this many times as fast. */
const SLOWER_FACTOR = 4
/** After this many referrals for one chunk, the session insists that the provider sends it. */
const REFERRALS_MAX = 3

/** A running request to a helper. */
export interface HelperRequest {
  job: Job
  attempt: Attempt
}

/** The state of the fetch at a review. */
export interface FetchState {
  /** In the order of their chunks. */
  requests: readonly HelperRequest[]
  /** Whether a request to a provider is running. Asking it for more would not make the fetch faster then. */
  isProviderBusy: boolean
  /** When the last chunk arrived. */
  progressMs: number
}

/** What one session has learned about its helpers. All times are of `performance.now`. */
export class SessionHelpers {
  /** The size of all chunks that have arrived. */
  receivedBytes = 0
  readonly #isConnected: (peerId: string) => boolean
  /** When each avoided helper may be used again. */
  readonly #avoided = new Map<string, number>()
  #strikes = 0
  #struckAtMs = Number.NEGATIVE_INFINITY
  /** The latest speed of a provider. Undefined until one has sent a shared chunk. */
  #providerBytesPerMs: number | undefined
  #hasProbed = false

  constructor(isConnected: (peerId: string) => boolean) {
    this.#isConnected = isConnected
  }

  /** Returns the terms for the next request of this chunk from a provider. */
  termsFor(job: Job, nowMs: number): ShareTerms {
    for (const [peerId, untilMs] of this.#avoided)
      if (untilMs <= nowMs) this.#avoided.delete(peerId)
    const insists = job.referrals >= REFERRALS_MAX || this.#avoided.size > AVOIDED_PEERS_MAX
    return { insists, avoid: insists ? [] : [...this.#avoided.keys()] }
  }

  /** Whether the helper must not be asked now. */
  isAvoided(peerId: string): boolean {
    return this.#avoided.has(peerId)
  }

  /** Avoids a helper that has answered with an error or with wrong bytes. */
  noteFailure(peerId: string, nowMs: number): void {
    this.#avoided.set(peerId, nowMs + FAILURE_MS)
  }

  /** Records the speed with which a provider has sent a shared chunk. */
  noteProviderSpeed(bytesPerMs: number): void {
    this.#providerBytesPerMs = bytesPerMs
  }

  /** Returns the requests that should be cancelled now, so that their chunks are requested from a provider again. */
  review({ requests, isProviderBusy, progressMs }: FetchState, nowMs: number): HelperRequest[] {
    const late = requests.filter(({ attempt }) => nowMs - attempt.sample.sentMs >= PATIENCE_MS)
    for (const { attempt } of late)
      if (!this.#isConnected(attempt.peer.peerId)) this.noteFailure(attempt.peer.peerId, nowMs)
    const [oldest] = late
    if (oldest && !isProviderBusy && nowMs - this.#struckAtMs >= PATIENCE_MS) {
      const { peer, sample } = oldest.attempt
      const bytesPerMs = (this.receivedBytes - sample.deliveredBefore) / (nowMs - sample.sentMs)
      const isSlow = SLOWER_FACTOR * bytesPerMs < (this.#providerBytesPerMs ?? 0)
      if (isSlow || nowMs - progressMs >= PATIENCE_MS) this.#strike(peer.peerId, nowMs)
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
