/** One provider in a fetch session: its measured speed, and the bytes requested from it. */
import { MAX_CHUNK_BYTES } from '../content/index.js'

// The first window. Large enough to keep a fast peer busy for a round trip, and small enough that a
// peer which never answers delays only a few chunks.
const WINDOW_START_BYTES = 1024 * 1024
// A fast peer's window is at least this large, which keeps a local network busy even if the
// estimate is too low.
const WINDOW_FLOOR_BYTES = 4 * 1024 * 1024
// Enough for 1.6 Gbit/s at a round trip of 80 ms.
const WINDOW_MAX_BYTES = 16 * 1024 * 1024
// A full window is refilled only when it has fallen to this share. Then several requests leave
// together: they share a packet, a turn of the peer's event loop and a look into its index. It
// saves the peer a third of its thread wake-ups.
const WINDOW_REFILL = 0.75
// A slow peer's window holds at most this much of its time. More would only delay its chunks.
const WINDOW_FLOOR_SECONDS = 0.25

const RATE_WEIGHT = 0.25
// Lets the shortest measured round trip grow slowly, because network paths change.
const LATENCY_GROWTH = 1.005

// The expected time of a peer that has only failed so far. All other peers are preferred.
const FAILING_PEER_MS = 2_000

const FAILURES_MAX = 3
const BACKOFF_MS = 250
const BACKOFF_MS_MAX = 10_000

export interface RateSample {
  sentMs: number
  deliveredBefore: number
}

export class SessionPeer {
  readonly peerId: string
  readonly addrs: string[]
  inFlight = 0
  inFlightBytes = 0
  deliveredBytes = 0
  /** True when the peer is no longer asked in this session. */
  dropped = false
  /** False while the peer has not answered anything, so it is unknown what it has. */
  reached = false
  /**
   * True when a request to the peer is overdue. It gets one request at a time until it delivers.
   */
  suspect = false
  /** True for another fetcher, which has only a part of the content. It is asked only if no complete provider is left. */
  isPartial = false
  /** True once the peer has sent a verified block, or has referred to a helper. */
  hasServed = false
  #full = false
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

  /** Bandwidth times delay, doubled so that it can grow (as in the start-up phase of BBR). */
  get windowBytes(): number {
    if (this.suspect) return 1
    if (this.#bytesPerMs === 0) return WINDOW_START_BYTES
    const floor = Math.min(WINDOW_FLOOR_BYTES, this.#bytesPerMs * 1000 * WINDOW_FLOOR_SECONDS)
    const wanted = 2 * this.#bytesPerMs * this.#latencyMs
    return Math.min(WINDOW_MAX_BYTES, Math.max(floor, wanted))
  }

  /** Whether another request fits the window. One request always does. */
  hasRoom(bytes: number): boolean {
    if (this.inFlight === 0) return true
    const windowBytes = this.#full ? WINDOW_REFILL * this.windowBytes : this.windowBytes
    this.#full = this.inFlightBytes + bytes > windowBytes
    return !this.#full
  }

  /** Estimated time for a request sent now, in milliseconds. 0 while nothing is known. */
  expectedMs(bytes: number): number {
    if (this.#bytesPerMs === 0) return this.#failures > 0 || this.suspect ? FAILING_PEER_MS : 0
    return (this.inFlightBytes + bytes) / this.#bytesPerMs + this.#latencyMs
  }

  get bytesPerSecond(): number {
    return this.#bytesPerMs * 1000
  }

  isPaused(nowMs: number): boolean {
    return nowMs < this.#pausedUntilMs
  }

  began(bytes: number, nowMs: number): RateSample {
    // The time without requests must not count as slowness.
    if (this.inFlight === 0) this.#deliveredAtMs = nowMs
    this.inFlight++
    this.inFlightBytes += bytes
    return { sentMs: nowMs, deliveredBefore: this.deliveredBytes }
  }

  ended(bytes: number): void {
    this.inFlight--
    this.inFlightBytes -= bytes
  }

  delivered(bytes: number, sample: RateSample, nowMs: number): void {
    const elapsedMs = Math.max(0.05, nowMs - sample.sentMs)
    this.deliveredBytes += bytes
    this.reached = true
    this.suspect = false
    this.#failures = 0
    this.#pausedUntilMs = 0
    this.#latencyMs = Math.min(elapsedMs, this.#latencyMs * LATENCY_GROWTH)
    // Counts everything that the peer delivered since the request was sent, also for other chunks.
    const rate = (this.deliveredBytes - sample.deliveredBefore) / elapsedMs
    this.#bytesPerMs =
      this.#bytesPerMs === 0 ? rate : this.#bytesPerMs + RATE_WEIGHT * (rate - this.#bytesPerMs)
    this.#deliveredAtMs = nowMs
  }

  /** When bytes last arrived, or when the first request after a pause was sent. */
  get deliveredAtMs(): number {
    return this.#deliveredAtMs
  }

  /** When any bytes last came from the peer. @param bytes the number that its connection has received */
  heardAtMs(bytes: number, nowMs: number): number {
    if (bytes !== this.#heard.bytes) this.#heard = { bytes, atMs: nowMs }
    return this.#heard.atMs
  }

  /** The peer answered without sending a chunk, so it is reachable. */
  answered(): void {
    this.reached = true
    this.#failures = 0
  }

  /** Pauses the peer, each time for longer. @returns true if it failed too often in a row */
  failed(nowMs: number): boolean {
    this.#failures++
    this.pause(Math.min(BACKOFF_MS_MAX, BACKOFF_MS * 2 ** (this.#failures - 1)), nowMs)
    return this.#failures >= FAILURES_MAX
  }

  pause(ms: number, nowMs: number): void {
    this.#pausedUntilMs = Math.max(this.#pausedUntilMs, nowMs + ms)
  }

  /** Lets the peer be asked again. Used when no other provider is left. */
  revive(): void {
    this.dropped = false
    this.suspect = false
    this.#failures = 0
    this.#pausedUntilMs = 0
  }
}

/** The size with which the first request for a block of unknown size counts. */
export const SIZE_GUESS_BYTES = 256 * 1024
export const SIZE_MAX_BYTES = MAX_CHUNK_BYTES
