/**
 * Keeps the send queue of a slow network link short, so that small calls are not stuck behind large
 * transfers on the same connection.
 *
 * Without this, each stream would put a megabyte into the socket and router buffers, and all other
 * traffic would wait behind it. The bytes in flight are therefore limited by a window that adapts
 * to the queueing delay, as in LEDBAT (RFC 6817). A yamux ping follows the data, and its response
 * acknowledges everything sent before it. See docs/internals/network.md#slow-links.
 */
import { type MonotonicClock, systemClock } from '../../base/index.js'

const TARGET_DELAY_MS = 100
const SLICE_BYTES_MIN = 1024
const WINDOW_BYTES_MIN = 2 * SLICE_BYTES_MIN
const FIRST_WINDOW_BYTES = 16 * 1024
const WINDOW_BYTES_MAX = 8 * 1024 * 1024
/**
 * Idle time after which the window and base round-trip time are reset, because the network path may
 * have changed (RFC 5681, 4.1).
 */
const IDLE_MS = 2_000
/**
 * Maximum size, in bytes, of a write that bypasses a full window. Writes this small are assumed to
 * be requests or responses.
 */
const SMALL_BYTES = 2 * 1024

/**
 * Sends up to `maxBytes` of pending data.
 *
 * @returns the number of bytes sent
 */
type Sender = (maxBytes: number) => number

interface Ping {
  atMs: number
  /**
   * Total number of bytes sent before the ping. `flyingBytes` is how many of them were still
   * unacknowledged.
   */
  sentBytes: number
  flyingBytes: number
}

/** A delay-based congestion window that limits the bytes in flight on one connection. */
export class SendWindow {
  readonly #sendPing: () => void
  readonly #clock: MonotonicClock
  /** The outstanding pings, oldest first. Responses arrive in the same order. */
  readonly #pings: Ping[] = []
  readonly #waiting = new Set<Sender>()
  #bytes = FIRST_WINDOW_BYTES
  #sentBytes = 0
  #pingedBytes = 0
  #ackedBytes = 0
  /** The base round-trip time, without any queueing delay caused by our own data. */
  #baseMs = Infinity
  #activeAtMs = 0

  constructor(sendPing: () => void, clock: MonotonicClock = systemClock) {
    this.#sendPing = sendPing
    this.#clock = clock
  }

  /**
   * Calls `send` once, as soon as the window has capacity. Waiting senders are served in turn.
   *
   * @param sizeBytes the number of bytes that the sender has left to send
   */
  request(sizeBytes: number, send: Sender): void {
    const isIdle =
      this.#pings.length === 0 && this.#clock.monotonicMs() - this.#activeAtMs > IDLE_MS
    if (isIdle) {
      this.#bytes = Math.min(this.#bytes, FIRST_WINDOW_BYTES)
      this.#baseMs = Infinity
    }
    const isSmall = sizeBytes <= SMALL_BYTES && this.#flyingBytes < this.#bytes + 4 * SMALL_BYTES
    if (isSmall) this.#send(send, SMALL_BYTES)
    else {
      // This ping measures the base round-trip time before any data is queued.
      if (this.#baseMs === Infinity && this.#pings.length === 0) this.#ping()
      this.#waiting.add(send)
    }
    this.#sendWaiting()
  }

  /**
   * Removes a waiting sender. Without this, a peer that never responds to pings would keep the
   * sender in memory forever.
   */
  withdraw(send: Sender): void {
    this.#waiting.delete(send)
  }

  /**
   * Handles a ping response by acknowledging the data sent before the ping and adjusting the
   * window. Must be called for every response.
   */
  onPingResponse(): void {
    const ping = this.#pings.shift()
    if (ping === undefined) return
    this.#activeAtMs = this.#clock.monotonicMs()
    const tookMs = this.#activeAtMs - ping.atMs
    const ackedBytes = ping.sentBytes - this.#ackedBytes
    this.#ackedBytes = ping.sentBytes
    // A delay that persists with so few bytes in flight is caused by other programs. Yielding to
    // them would starve this connection.
    const isForeign =
      this.#bytes === WINDOW_BYTES_MIN &&
      ping.flyingBytes <= 2 * WINDOW_BYTES_MIN &&
      tookMs > this.#baseMs + TARGET_DELAY_MS
    this.#baseMs = isForeign ? tookMs : Math.min(this.#baseMs, tookMs)
    // Over one round trip, the window is scaled to what the link can hold at the target delay. If
    // there is no queueing delay, it doubles.
    const hasQueue = tookMs - this.#baseMs > TARGET_DELAY_MS / 4
    const factor = hasQueue ? Math.min(2, (this.#baseMs + TARGET_DELAY_MS) / tookMs) : 2
    const wasUsed = 2 * ping.flyingBytes >= this.#bytes
    if (factor < 1 || wasUsed) {
      const bytes = this.#bytes + (factor - 1) * ackedBytes
      this.#bytes = Math.max(WINDOW_BYTES_MIN, Math.min(WINDOW_BYTES_MAX, bytes))
    }
    this.#sendWaiting()
  }

  get #flyingBytes(): number {
    return this.#sentBytes - this.#ackedBytes
  }

  #sendWaiting(): void {
    for (const send of this.#waiting) {
      if (this.#flyingBytes >= this.#bytes) break
      this.#waiting.delete(send)
      this.#send(send)
    }
    // Without an outstanding ping, nothing would ever reopen the window.
    if (this.#waiting.size > 0 && this.#pings.length === 0) this.#ping()
  }

  #send(send: Sender, minBytes = SLICE_BYTES_MIN): void {
    const sliceBytes = Math.max(minBytes, Math.floor(this.#bytes / 4))
    this.#sentBytes += send(sliceBytes)
    this.#activeAtMs = this.#clock.monotonicMs()
    if (this.#sentBytes - this.#pingedBytes >= sliceBytes) this.#ping()
  }

  #ping(): void {
    const [sentBytes, flyingBytes] = [this.#sentBytes, this.#flyingBytes]
    this.#pings.push({ atMs: this.#clock.monotonicMs(), sentBytes, flyingBytes })
    this.#pingedBytes = sentBytes
    this.#sendPing()
  }
}
