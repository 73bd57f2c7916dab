/** Sends messages to one member over a long-lived stream on a dedicated connection. */
import {
  backoffMs,
  type Clock,
  childController,
  DpsError,
  protocolId,
  type Random,
  type Timers,
  toDpsError,
  untilMultipleOf,
  withDeadline,
} from '../../base/index.js'
import { FrameReader, FrameWriter, type ReservedStream } from '../../network/index.js'
import type { Log } from '../../observability/index.js'
import type { Message } from '../core/types.js'
import { decodeFrame, encodeHello, encodeMessage, encodePing, type Hello } from './message-codec.js'

export const RAFT_PROTOCOL = protocolId('raft')
export const RAFT_HEADER_BYTES_MAX = 64 * 1024
/**
 * Maximum number of messages queued while the stream is opening. The newest are kept, which is
 * enough for an election.
 */
const WAITING_MAX = 64
const FRAME_OVERHEAD_BYTES = 64
/**
 * Time, in milliseconds, after which a pending connection attempt is assumed to have lost its first
 * packet.
 */
const LOST_DIAL_MS = 500
/**
 * Time, in milliseconds, that a pong must be overdue before the link assumes that the network was
 * interrupted or the member was suspended.
 */
const SILENCE_MS = 3_000
/**
 * Multiplier for the ping interval while the connection is healthy. Pings then mostly serve to
 * compare clocks.
 */
const CALM_PING_FACTOR = 5
/**
 * Multiplier for the ping interval on a stream that has been open for {@link IDLE_AFTER_MS} without
 * carrying any entries.
 */
const IDLE_PING_FACTOR = 15
const IDLE_AFTER_MS = 60_000

export interface LinkSettings {
  /** Maximum number of bytes queued for the connection. Messages beyond this limit are dropped. */
  queueBytesMax: number
  openTimeoutMs: number
  /**
   * Ping interval, in milliseconds, while messages are being sent to the member but none are
   * received from it.
   */
  pingEveryMs: number
  /** Time, in milliseconds, to wait for a pong before closing the connection. */
  pingTimeoutMs: number
  retryMinMs: number
  retryMaxMs: number
}

export interface LinkComponents {
  open(signal: AbortSignal): Promise<ReservedStream>
  clock: Clock
  timers: Timers
  random: Random
  log: Log
  onUnreachable(): void
  onDropped(): void
  /** Called with the current time on the member's wall clock. */
  onClock(clockMs: number): void
  /** Called when the member reports a second running node with this node's ID. */
  onCloned(): void
}

export interface LinkStatus {
  connected: boolean
  /** Round-trip time of the last ping, in milliseconds. Pings take the same path as heartbeats. */
  rttMs: number | undefined
  queuedBytes: number
}

interface Open {
  own: ReservedStream
  writer: FrameWriter
  /** True once the peer has replied to a ping, which shows that it accepts this node's messages. */
  answered: boolean
  pingNumber: number
  pingSentMs: number
  waitsForPong: boolean
}

/**
 * The outbound connection to one member. It detects failures with pings, and reconnects with
 * exponential backoff.
 */
export class MemberLink {
  readonly #components: LinkComponents
  readonly #settings: LinkSettings
  readonly #hello: Hello
  readonly #stopping = new AbortController()
  #open: Open | undefined
  /** Messages waiting for the stream to open. */
  #waiting: Message[] = []
  #hadOtherFormat = false
  #attempting = false
  #failures = 0
  #cancelRetry: () => void = () => {}
  #cancelPing: () => void = () => {}
  #queuedBytes = 0
  #rttMs: number | undefined
  /** The reason for the last rejection, so that the same reason is only logged once. */
  #refusal = ''
  /** Monotonic time of the last `send`. */
  lastSendMs: number
  /** Monotonic time of the member's last message or pong. */
  #heardMs = 0
  /** Monotonic time at which the stream was opened, or last carried an append or its reply. */
  #usedMs = 0
  /**
   * The time at which the first ping after the last pong was sent or is due, in monotonic time
   * (`ms`) and wall-clock time (`atMs`).
   */
  #asked: { ms: number; atMs: number } | undefined
  /** Cancels the current connection attempt. */
  #cancelAttempt: (() => void) | undefined
  #attemptedMs = 0

  constructor(components: LinkComponents, settings: LinkSettings, hello: Hello) {
    this.#components = components
    this.#settings = settings
    this.#hello = hello
    this.lastSendMs = components.clock.monotonicMs()
    this.#attempt()
  }

  /** Returns whether the link is connected, its round-trip time and the size of its send queue. */
  status(): LinkStatus {
    const connected = this.#open?.answered === true
    return { connected, rttMs: this.#rttMs, queuedBytes: this.#queuedBytes }
  }

  /**
   * Sends a message without blocking. The message is queued while the link is connecting, and
   * dropped if the link is down or its queue is full.
   */
  send(message: Message): void {
    this.lastSendMs = this.#components.clock.monotonicMs()
    if (message.type === 'append' || message.type === 'appendReply') this.#usedMs = this.lastSendMs
    const open = this.#open
    if (open !== undefined) {
      this.#write(open, message)
      const isSilent = this.lastSendMs - this.#heardMs >= this.#settings.pingEveryMs
      if (isSilent && !open.waitsForPong) this.#ping(open)
    } else if (this.#attempting) {
      if (this.#waiting.length >= WAITING_MAX) this.#waiting.shift()
      this.#waiting.push(message)
    } else {
      this.#components.onDropped()
    }
  }

  /** Records that the member is responsive. Call this for each message received from it. */
  noteHeard(): void {
    this.#heardMs = this.#components.clock.monotonicMs()
  }

  #write({ writer }: Open, message: Message): void {
    if (this.#queuedBytes >= this.#settings.queueBytesMax) {
      this.#components.onDropped()
      // The core then probes to find out what arrived, and resumes from there.
      if (message.type === 'append') this.#components.onUnreachable()
      return
    }
    const { header, body } = encodeMessage(message)
    const bytes = header.byteLength + (body?.byteLength ?? 0) + FRAME_OVERHEAD_BYTES
    this.#queuedBytes += bytes
    const onReleased = () => {
      this.#queuedBytes -= bytes
    }
    // Appends must stay in order, or they would be rejected. Heartbeats and votes may overtake
    // them.
    writer.write({ header, body, onReleased, bulk: message.type === 'append' })
  }

  #attempt(): void {
    if (this.#stopping.signal.aborted) return
    this.#attempting = true
    this.#attemptedMs = this.#components.clock.monotonicMs()
    void this.#connect()
  }

  /**
   * Reconnects immediately instead of waiting for the backoff. Call this when the member has
   * connected to this node, which shows that it is reachable.
   */
  onPeerConnected(): void {
    const { clock } = this.#components
    if (this.#open !== undefined || this.#stopping.signal.aborted) return
    if (!this.#attempting) {
      this.#cancelRetry()
      this.#attempt()
    } else if (clock.monotonicMs() - this.#attemptedMs > LOST_DIAL_MS) {
      // The first packet was lost, and TCP retransmits it with exponential backoff. A new dial is
      // faster.
      this.#failures = 0
      this.#cancelAttempt?.()
    }
  }

  async #connect(): Promise<void> {
    const attempt = childController(this.#stopping.signal)
    const { signal } = attempt
    this.#cancelAttempt = () =>
      attempt.abort(new DpsError('CANCELLED', 'the connection attempt was replaced by a new one'))
    const open = async (bounded: AbortSignal): Promise<ReservedStream> => {
      const own = await this.#components.open(bounded)
      if (bounded.aborted) own.cut(stopped())
      return own
    }
    try {
      const { openTimeoutMs } = this.#settings
      this.#onOpened(await withDeadline(openTimeoutMs, 'a connection', open, { signal }))
    } catch (error) {
      if (this.#stopping.signal.aborted) return
      const hasOtherFormat = toDpsError(error).reason === 'OTHER_FORMAT'
      const level = hasOtherFormat && !this.#hadOtherFormat ? 'warn' : 'debug'
      this.#hadOtherFormat = hasOtherFormat
      this.#components.log[level]({ err: error }, 'could not connect to a member')
      this.#retryLater()
    } finally {
      attempt.dispose()
    }
  }

  #onOpened(own: ReservedStream): void {
    const { stream } = own
    const writer = new FrameWriter(stream)
    const open: Open = {
      own,
      writer,
      answered: false,
      pingNumber: 0,
      pingSentMs: 0,
      waitsForPong: false,
    }
    this.#open = open
    this.#usedMs = this.#components.clock.monotonicMs()
    this.#attempting = false
    new FrameReader(stream, {
      headerBytesMax: RAFT_HEADER_BYTES_MAX,
      bodyBytesMax: 0,
      onHeader: (header) => ({ header: decodeFrame(header), body: 'drop' }),
      onFrame: (frame) => {
        if (frame.kind === 'pong' && frame.cloned) this.#components.onCloned()
        if (frame.kind === 'pong') this.#onPong(open, frame.number, frame.clockMs)
        else if (frame.kind === 'refusal') this.#onRefusal(open, frame.error)
        else throw new DpsError('INVALID_ARGUMENT', `raft: unexpected ${frame.kind} frame`)
      },
      onEnd: () => this.#lost(open, new DpsError('UNAVAILABLE', 'the member closed the stream')),
      onError: (error) => this.#lost(open, error),
    })
    writer.write({ header: encodeHello(this.#hello) })
    this.#ping(open)
    for (const message of this.#waiting.splice(0)) this.#write(open, message)
  }

  #ping(open: Open): void {
    const { clock } = this.#components
    this.#cancelPing()
    open.pingNumber++
    open.pingSentMs = clock.monotonicMs()
    if (this.#asked !== undefined && open.pingSentMs < this.#asked.ms) {
      this.#asked = { ms: open.pingSentMs, atMs: clock.now() }
    }
    open.waitsForPong = true
    open.writer.write({ header: encodePing(open.pingNumber) })
    this.#cancelPing = this.#components.timers.after(this.#settings.pingTimeoutMs, () => {
      void this.#onPingTimeout(open, open.pingNumber)
    })
  }

  #onPong(open: Open, number: number, clockMs: number | undefined): void {
    if (open !== this.#open || number !== open.pingNumber || !open.waitsForPong) return
    const { clock, timers, onClock } = this.#components
    if (!open.answered) this.#endOlderConnections(open)
    open.answered = true
    open.waitsForPong = false
    this.noteHeard()
    const isIdle = clock.monotonicMs() - this.#usedMs >= IDLE_AFTER_MS
    const factor = isIdle ? IDLE_PING_FACTOR : CALM_PING_FACTOR
    // Align the timer, so that the pings to all members are sent together.
    const waitMs = untilMultipleOf(factor * this.#settings.pingEveryMs, clock)
    this.#asked = { ms: clock.monotonicMs() + waitMs, atMs: clock.now() + waitMs }
    this.#failures = 0
    this.#refusal = ''
    this.#rttMs = clock.monotonicMs() - open.pingSentMs
    if (clockMs !== undefined) onClock(clockMs + this.#rttMs / 2)
    this.#cancelPing()
    this.#cancelPing = timers.after(waitMs, () => {
      if (open === this.#open) this.#ping(open)
    })
  }

  /**
   * Closes older connections to the member after a long outage, because they may be stuck in TCP's
   * retransmission backoff.
   */
  #endOlderConnections({ own }: Open): void {
    const asked = this.#asked
    if (asked === undefined || this.#components.clock.monotonicMs() - asked.ms < SILENCE_MS) return
    own.abortOlder(asked.atMs, new DpsError('UNAVAILABLE', 'the network was interrupted'))
  }

  /**
   * Closes the connection after a ping has timed out. It processes pending I/O first, because if
   * this process was suspended, the pong may already be waiting in the socket.
   */
  async #onPingTimeout(open: Open, number: number): Promise<void> {
    await this.#components.timers.settle()
    if (open !== this.#open || !open.waitsForPong || open.pingNumber !== number) return
    this.#lost(open, new DpsError('UNAVAILABLE', 'the member is not responding'), true)
  }

  #onRefusal(open: Open, error: DpsError): void {
    const { to } = this.#hello
    if (this.#refusal !== error.message) {
      this.#components.log.warn({ err: error }, `${to} is rejecting messages from this node`)
    }
    this.#refusal = error.message
    if (error.code === 'ALREADY_EXISTS') this.#components.onCloned()
    this.#lost(open, error, false)
  }

  /**
   * Tears down a failed stream and schedules a reconnect.
   * @param cut whether to close the whole connection, which may be dead if the stream never worked
   */
  #lost(open: Open, error: DpsError, cut = !open.answered): void {
    if (open !== this.#open) return
    open.writer.end()
    if (cut) open.own.cut(error)
    else open.own.stream.abort(error)
    if (open.answered) {
      this.#components.log.info({ err: toDpsError(error) }, 'lost the connection to a member')
    }
    this.#retryLater()
  }

  #retryLater(): void {
    const { timers, random, onUnreachable } = this.#components
    const { retryMinMs, retryMaxMs } = this.#settings
    this.#open = undefined
    this.#attempting = false
    this.#waiting = []
    this.#rttMs = undefined
    this.#cancelPing()
    this.#cancelRetry()
    if (this.#stopping.signal.aborted) return
    const waitMs = backoffMs(this.#failures++, retryMinMs, retryMaxMs, random)
    this.#cancelRetry = timers.after(waitMs, () => this.#attempt())
    onUnreachable()
  }

  /** Closes the connection. Queued messages are dropped. */
  stop(): void {
    if (this.#stopping.signal.aborted) return
    this.#stopping.abort(stopped())
    const open = this.#open
    if (open !== undefined) this.#lost(open, stopped(), true)
    this.#retryLater()
  }
}

function stopped(): DpsError {
  return new DpsError('UNAVAILABLE', 'this replica is stopping')
}
