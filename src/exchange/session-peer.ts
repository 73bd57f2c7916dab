/**
 * Tracks one provider in a fetch session: its measured speed and the bytes currently requested from
 * it.
 */
import { MAX_CHUNK_BYTES } from '../content/index.js'

// The initial window. It is large enough to keep a fast peer busy for a round trip, and small
// enough that a peer that never responds delays only a few chunks.
const WINDOW_START_BYTES = 1024 * 1024
// Enough for 1.6 Gbit/s at a round-trip time of 80 ms.
const WINDOW_MAX_BYTES = 16 * 1024 * 1024
// A full window is refilled only after it has drained to this fraction. Several requests are then
// sent together and share a packet, a turn of the peer's event loop and an index lookup. This saves
// the peer a third of its thread wake-ups.
const WINDOW_REFILL = 0.75
// A window that holds fewer requests than this is refilled immediately.
const WINDOW_SMALL_REQUESTS = 8
// How long a request may wait behind earlier ones. Responses arrive in bursts, and a window without
// this allowance leaves the line idle between them. A longer queue would hold chunks that another
// peer could send sooner.
const QUEUE_MS = 250
// No other peer could take the chunks of the only source, so its queue may be longer.
const ONLY_SOURCE_QUEUE_MS = 2_000
// Several bursts, which is enough for a line of any speed.
const QUEUE_BYTES_MAX = 4 * 1024 * 1024

const RATE_WEIGHT = 0.25
// Lets the minimum response time grow, because network paths change. Only a request that was sent
// to an idle peer can raise it. Otherwise the queue would count as latency and enlarge the window,
// which would lengthen the queue again.
const LATENCY_GROWTH = 1.25

// The response time assumed for a peer whose requests have all failed so far, so that other peers
// are preferred.
const FAILING_PEER_MS = 2_000

const FAILURES_MAX = 3
const BACKOFF_MS = 250
const BACKOFF_MS_MAX = 10_000

export interface RateSample {
  sentMs: number
  deliveredBefore: number
  /** True if no other request was in flight, so that this one did not wait in a queue. */
  wasIdle?: boolean
}

/** Tracks the speed, request window and failure backoff of one provider in a fetch session. */
export class SessionPeer {
  readonly peerId: string
  readonly addrs: string[]
  inFlight = 0
  inFlightBytes = 0
  deliveredBytes = 0
  /** True if the session no longer sends requests to this peer. */
  dropped = false
  /**
   * Whether the peer has responded to any request. Until it does, it is unknown which chunks the
   * peer has.
   */
  reached = false
  /**
   * True if a request to the peer is overdue. The peer is then limited to one request at a time
   * until it delivers a chunk.
   */
  suspect = false
  /**
   * True if the peer is another fetcher and has only some of the chunks. It is asked only if no
   * complete provider is available.
   */
  isPartial = false
  /**
   * True if the peer may be sent any digest below the root, because a person or the cluster named it,
   * or because it has proven that it knows the root.
   */
  knowsRoot = false
  /** True once the peer has sent a verified block or a referral to a helper. */
  hasServed = false
  /** True while the session can't get its chunks from any other peer. */
  isOnlySource = false
  #full = false
  /** Whether the window has ever been full. Until then, the measured speed is only a lower bound. */
  #wasFull = false
  #failures = 0
  #pausedUntilMs = 0
  #bytesPerMs = 0
  #latencyMs = Number.POSITIVE_INFINITY
  #deliveredAtMs = 0
  #heard = { bytes: 0, atMs: 0 }

  constructor(peerId: string, addrs: string[]) {
    this.peerId = peerId
    this.addrs = addrs
  }

  /**
   * Maximum number of bytes in flight to this peer. It is twice the bandwidth-delay product (as in
   * BBR), plus a short queue. The measured speed is the window divided by the response time, so the
   * window grows until responses take that long, which happens only on a full line.
   */
  get windowBytes(): number {
    if (this.suspect) return 1
    if (this.#bytesPerMs === 0) return WINDOW_START_BYTES
    const queueMs = this.isOnlySource ? ONLY_SOURCE_QUEUE_MS : QUEUE_MS
    const queueBytes = Math.min(QUEUE_BYTES_MAX, this.#bytesPerMs * queueMs)
    const wanted = 2 * this.#bytesPerMs * this.#latencyMs + queueBytes
    const initial = this.#wasFull ? 0 : WINDOW_START_BYTES
    return Math.min(WINDOW_MAX_BYTES, Math.max(wanted, initial))
  }

  /**
   * Checks whether another request of `bytes` fits in the peer's window. A request always fits if
   * no other is in flight.
   */
  fitsWindow(bytes: number): boolean {
    if (this.inFlight === 0) return true
    const { windowBytes, inFlightBytes } = this
    // A small window is rounded up to whole requests. Rounding down would cancel its growth, and
    // keep a distant peer at one request per round trip.
    this.#full =
      windowBytes < WINDOW_SMALL_REQUESTS * bytes
        ? inFlightBytes >= windowBytes
        : inFlightBytes + bytes > (this.#full ? WINDOW_REFILL : 1) * windowBytes
    this.#wasFull ||= this.#full
    return !this.#full
  }

  /**
   * Estimates the duration, in milliseconds, of a request sent now. Returns 0 if nothing is known
   * about the peer yet.
   */
  expectedMs(bytes: number): number {
    if (this.#bytesPerMs === 0) return this.#failures > 0 || this.suspect ? FAILING_PEER_MS : 0
    return (this.inFlightBytes + bytes) / this.#bytesPerMs + this.#latencyMs
  }

  /**
   * The peer's smoothed download speed in bytes per second, or 0 until it has delivered a chunk.
   */
  get bytesPerSecond(): number {
    return this.#bytesPerMs * 1000
  }

  /** Checks whether the peer is backing off and must not be sent requests at `nowMs`. */
  isPaused(nowMs: number): boolean {
    return nowMs < this.#pausedUntilMs
  }

  /**
   * Records that a request for `bytes` was sent. Returns the sample that {@link delivered} needs to
   * measure the speed.
   */
  began(bytes: number, nowMs: number): RateSample {
    const wasIdle = this.inFlight === 0
    // Idle time must not count against the peer's speed.
    if (wasIdle) this.#deliveredAtMs = nowMs
    this.inFlight++
    this.inFlightBytes += bytes
    return { sentMs: nowMs, deliveredBefore: this.deliveredBytes, wasIdle }
  }

  /** Removes a finished request from the peer's window, whether it succeeded or failed. */
  ended(bytes: number): void {
    this.inFlight--
    this.inFlightBytes -= bytes
  }

  /**
   * Records a delivered chunk, updates the speed and latency estimates, and resets the failure
   * backoff.
   */
  delivered(bytes: number, sample: RateSample, nowMs: number): void {
    const elapsedMs = Math.max(0.05, nowMs - sample.sentMs)
    this.deliveredBytes += bytes
    this.reached = true
    this.suspect = false
    this.#failures = 0
    this.#pausedUntilMs = 0
    this.#latencyMs = Math.min(elapsedMs, this.#latencyMs * (sample.wasIdle ? LATENCY_GROWTH : 1))
    // Count everything the peer has delivered since the request was sent, including other chunks.
    const rate = (this.deliveredBytes - sample.deliveredBefore) / elapsedMs
    this.#bytesPerMs =
      this.#bytesPerMs === 0 ? rate : this.#bytesPerMs + RATE_WEIGHT * (rate - this.#bytesPerMs)
    this.#deliveredAtMs = nowMs
  }

  /**
   * The time of the peer's most recent chunk delivery. It is reset when a request is sent to an
   * idle peer.
   */
  get deliveredAtMs(): number {
    return this.#deliveredAtMs
  }

  /**
   * Returns the time at which data was last received from the peer.
   *
   * @param bytes the total number of bytes received on the peer's connection so far
   */
  heardAtMs(bytes: number, nowMs: number): number {
    if (bytes !== this.#heard.bytes) this.#heard = { bytes, atMs: nowMs }
    return this.#heard.atMs
  }

  /** Records a response that contained no chunk, which still shows that the peer is reachable. */
  answered(): void {
    this.reached = true
    this.#failures = 0
  }

  /**
   * Records a failure and pauses requests to the peer with exponential backoff.
   *
   * @returns true if the peer has failed too many times in a row
   */
  failed(nowMs: number): boolean {
    this.#failures++
    this.pause(Math.min(BACKOFF_MS_MAX, BACKOFF_MS * 2 ** (this.#failures - 1)), nowMs)
    return this.#failures >= FAILURES_MAX
  }

  /** Pauses requests to the peer for `ms` milliseconds, unless it is already paused for longer. */
  pause(ms: number, nowMs: number): void {
    this.#pausedUntilMs = Math.max(this.#pausedUntilMs, nowMs + ms)
  }

  /**
   * Clears the peer's failure state so that it can be asked again. Used when no other provider is
   * left.
   */
  revive(): void {
    this.dropped = false
    this.suspect = false
    this.#failures = 0
    this.#pausedUntilMs = 0
  }
}

/** The size, in bytes, assumed for the first request for a block of unknown size. */
export const SIZE_GUESS_BYTES = 256 * 1024
export const SIZE_MAX_BYTES = MAX_CHUNK_BYTES
