/**
 * Keeps the queue of a slow line short, so that small calls pass large transfers on the same connection.
 *
 * Without it, each stream puts a megabyte into the buffers of the socket and the router, and everything else waits behind
 * that. So the bytes in flight are limited by a window that follows the queueing delay, as in LEDBAT (RFC 6817). A ping of
 * yamux follows the data, and its answer acknowledges all of it. See docs/decisions/0136.
 */
import type { Stream, StreamMuxer } from '@libp2p/interface'
import { type MonotonicClock, systemClock } from '../../base/index.js'

const TARGET_DELAY_MS = 100
const SLICE_BYTES_MIN = 1024
const WINDOW_BYTES_MIN = 2 * SLICE_BYTES_MIN
const FIRST_WINDOW_BYTES = 16 * 1024
const WINDOW_BYTES_MAX = 8 * 1024 * 1024
/** After a pause, the line may be another one (RFC 5681, 4.1). */
const IDLE_MS = 2_000
/** A write of this size is a call or an answer, and doesn't wait for a full window. */
const SMALL_BYTES = 2 * 1024
/** The ids of yamux's own pings begin at 0. */
const PING_ID = 2 ** 31 - 1

/** Sends at most this many bytes. @returns how many it has sent */
type Sender = (maxBytes: number) => number

interface Ping {
  atMs: number
  /** The bytes that were sent before it, and how many of them were in flight. */
  sentBytes: number
  flyingBytes: number
}

/** The sending side of one connection. */
export class SendWindow {
  readonly #sendPing: () => void
  readonly #clock: MonotonicClock
  /** The answers come in the same order. */
  readonly #pings: Ping[] = []
  readonly #waiting = new Set<Sender>()
  #bytes = FIRST_WINDOW_BYTES
  #sentBytes = 0
  #pingedBytes = 0
  #ackedBytes = 0
  /** The round trip without a queue of our own. */
  #baseMs = Infinity
  #activeAtMs = 0

  constructor(sendPing: () => void, clock: MonotonicClock = systemClock) {
    this.#sendPing = sendPing
    this.#clock = clock
  }

  /** Calls `send` once, as soon as there is room. Senders take turns. @param sizeBytes how many it has left */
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
      // This ping measures the line before any data is in its queue.
      if (this.#baseMs === Infinity && this.#pings.length === 0) this.#ping()
      this.#waiting.add(send)
    }
    this.#sendWaiting()
  }

  /** Forgets a sender that waits. A peer that answers no ping would otherwise keep it for ever. */
  withdraw(send: Sender): void {
    this.#waiting.delete(send)
  }

  /** Call it for each answer to a ping. */
  onAnswer(): void {
    const ping = this.#pings.shift()
    if (ping === undefined) return
    this.#activeAtMs = this.#clock.monotonicMs()
    const tookMs = this.#activeAtMs - ping.atMs
    const ackedBytes = ping.sentBytes - this.#ackedBytes
    this.#ackedBytes = ping.sentBytes
    // A queue that stays with so few bytes is that of other programs. Giving way to it would starve this connection.
    const isForeign =
      this.#bytes === WINDOW_BYTES_MIN &&
      ping.flyingBytes <= 2 * WINDOW_BYTES_MIN &&
      tookMs > this.#baseMs + TARGET_DELAY_MS
    this.#baseMs = isForeign ? tookMs : Math.min(this.#baseMs, tookMs)
    // Over one round trip, the window is scaled to what the line holds with the target delay. Without a queue, it doubles.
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
    // Without an answer to come, nothing would open the window again.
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

/** Members of yamux's muxer that its interface doesn't show. Its own `ping` allows only one at a time. */
interface PingingMuxer extends StreamMuxer {
  sendPing(id: number): void
  handlePingResponse(id: number): void
  onRemoteStream(stream: Stream): void
}

const windows = new WeakMap<Stream, SendWindow>()

/** The window of the stream's connection. Undefined unless that uses yamux. */
export function sendWindowOf(stream: Stream): SendWindow | undefined {
  return windows.get(stream)
}

/** Gives a new muxer of yamux its window. Only the streams that ask for it are limited. */
export function addSendWindow(yamux: StreamMuxer): void {
  const muxer = yamux as PingingMuxer
  const window = new SendWindow(() => {
    try {
      muxer.sendPing(PING_ID)
    } catch {
      // The connection has ended, and its streams with it.
    }
  })
  const handlePingResponse = muxer.handlePingResponse.bind(muxer)
  muxer.handlePingResponse = (id) => (id === PING_ID ? window.onAnswer() : handlePingResponse(id))
  const createStream = muxer.createStream.bind(muxer)
  muxer.createStream = async (options) => {
    const stream = await createStream(options)
    windows.set(stream, window)
    return stream
  }
  const onRemoteStream = muxer.onRemoteStream.bind(muxer)
  muxer.onRemoteStream = (stream) => {
    windows.set(stream, window)
    onRemoteStream(stream)
  }
}
