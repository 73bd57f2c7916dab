/** Wraps yamux with per-peer limits that protect a node's memory and event loop. */
import { yamux } from '@chainsafe/libp2p-yamux'
import type { MessageStream, Stream } from '@libp2p/interface'
import { Uint8ArrayList } from 'uint8arraylist'
import { DpsError, memoryFor } from '../../base/index.js'
import { internalsOf } from './internals.js'
import { FrameChecker } from './yamux-frames.js'
import { addSendWindow } from './yamux-send-window.js'

export interface YamuxLimits {
  /**
   * Maximum number of frames that a peer may send while the connection is blocked for writing. A
   * well-behaved peer stays far below this.
   */
  framesUnreadMax: number
  /**
   * Maximum number of frames processed for one connection before yielding to other work. On a busy
   * machine, each may take 250 µs.
   */
  framesPerTurn: number
  /** Maximum number of pings and new streams without data per minute. See {@link FrameChecker}. */
  idleFramesMax: number
}

const LIMITS: YamuxLimits = { framesUnreadMax: 50_000, framesPerTurn: 100, idleFramesMax: 10_000 }

/**
 * The window with which every stream starts, according to
 * https://github.com/hashicorp/yamux/blob/master/spec.md.
 */
const STANDARD_WINDOW_BYTES = 256 * 1024
/** The window that the first window update grants, so that a transfer starts at full speed. */
const FIRST_WINDOW_BYTES = 1024 * 1024
/**
 * Number of bytes that a peer may send beyond its window. A member that is waiting for its update
 * may assume that a stream starts with 1 MiB, and must still be able to vote and to serve chunks.
 */
const TOLERATED_BYTES = FIRST_WINDOW_BYTES - STANDARD_WINDOW_BYTES
/** The largest window, including the tolerance. */
const WINDOW_BYTES_MAX = 2 * FIRST_WINDOW_BYTES + TOLERATED_BYTES
/** The speed of a gigabit line, which a widened window is meant to fill. */
const FAST_LINE_BYTES_PER_MS = 125_000
/**
 * Maximum number of connections with a widened window. yamux buffers a frame until it is complete,
 * so the peer of each can tie up a whole window for as long as it stays connected.
 */
const WIDENED_CONNECTIONS_MAX = 16

/** The open connections of this process that accept frames as large as a widened window. */
const widened = new Set<MessageStream>()
/** For each stream that this side has opened, the function that widens its window. */
const wideners = new WeakMap<Stream, () => void>()

type YamuxInit = NonNullable<Parameters<typeof yamux>[0]>
type YamuxFactory = ReturnType<ReturnType<typeof yamux>>
type YamuxMuxer = ReturnType<YamuxFactory['createStreamMuxer']>

/** The private members of a yamux stream that hold its windows, in bytes. */
interface StreamWindows {
  /** What the peer still accepts. */
  sendWindowCapacity: number
  /** What the peer may still send. */
  recvWindowCapacity: number
  /** The capacity that the next window update restores. */
  recvWindow: number
}

/** Returns the stream muxer that this program uses. */
export function nodeYamux(): () => YamuxFactory {
  const streamOptions = {
    initialStreamWindowSize: FIRST_WINDOW_BYTES,
    maxStreamWindowSize: WINDOW_BYTES_MAX,
    // The window must be smaller than the read buffer.
    maxReadBufferLength: 4 * FIRST_WINDOW_BYTES,
    // Long-lived streams are often idle. If this timeout closes one, the next call opens a new
    // stream.
    inactivityTimeout: 10 * 60_000,
  }
  const init = {
    streamOptions,
    maxInboundStreams: 1024,
    maxOutboundStreams: 1024,
    // These pings only measure the round-trip time, which yamux uses to size its windows.
    // Heartbeats are sent by `Liveness`.
    keepAliveInterval: 5 * 60_000,
  }
  const create = limitedYamux(init, WINDOW_BYTES_MAX)
  return () => withMuxerHook(create(), negotiateWindows)
}

/**
 * Lets the receive window of an outbound stream grow to the bandwidth-delay product of a fast line,
 * as far as the memory budget allows. The usual window allows only 2 MiB per round trip. The reader
 * must never pause the stream, because the window may then exceed the read buffer. It takes effect
 * after the first MiB, and not at all for a nearby peer, for a stream of another muxer, or while too
 * many other connections are widened.
 */
export function widenReceiveWindow(stream: Stream): void {
  wideners.get(stream)?.()
}

/** Makes {@link widenReceiveWindow} work for the streams that `muxer` opens. */
function allowWidening(muxer: YamuxMuxer, connection: MessageStream, checker: FrameChecker): void {
  connection.addEventListener('close', () => widened.delete(connection), { once: true })
  const widen = (stream: Stream) => {
    const internals = internalsOf<{ maxStreamWindowSize: number; getRTT(): number }>(
      stream,
      'a yamux stream',
      { maxStreamWindowSize: 'number', getRTT: 'function' },
    )
    // Twice the product, because the window is renewed only after whole frames.
    const wanted = 2 * FAST_LINE_BYTES_PER_MS * internals.getRTT()
    const bytes = Math.floor(Math.min(wanted, memoryFor('streamWindow')))
    if (bytes <= internals.maxStreamWindowSize || connection.status !== 'open') return
    if (!widened.has(connection) && widened.size >= WIDENED_CONNECTIONS_MAX) return
    widened.add(connection)
    internals.maxStreamWindowSize = bytes
    checker.allow(bytes)
  }
  const createStream = muxer.createStream.bind(muxer)
  muxer.createStream = async (options) => {
    const stream = await createStream(options)
    wideners.set(stream, () => {
      // Most peers are only asked what they have, and must not use up the widened connections.
      let receivedBytes = 0
      stream.addEventListener('message', ({ data }) => {
        receivedBytes += data.byteLength
        if (receivedBytes < FIRST_WINDOW_BYTES) return
        receivedBytes = 0
        widen(stream)
      })
    })
    return stream
  }
}

/**
 * Makes each stream start with the standard window, and grant the rest in its first window update.
 * The library would use `initialStreamWindowSize` in both directions without telling the peer, and
 * other implementations close the connection when their window is exceeded.
 */
function negotiateWindows(muxer: YamuxMuxer): void {
  const internals = internalsOf<{ _newStream(...args: unknown[]): unknown }>(muxer, 'yamux', {
    _newStream: 'function',
  })
  const newStream = internals._newStream.bind(muxer)
  const windowsOf = (stream: unknown) =>
    internalsOf<StreamWindows>(stream, 'a yamux stream', {
      sendWindowCapacity: 'number',
      recvWindowCapacity: 'number',
      recvWindow: 'number',
    })
  internals._newStream = (...args) =>
    Object.assign(windowsOf(newStream(...args)), {
      sendWindowCapacity: STANDARD_WINDOW_BYTES,
      recvWindowCapacity: STANDARD_WINDOW_BYTES + TOLERATED_BYTES,
      recvWindow: FIRST_WINDOW_BYTES + TOLERATED_BYTES,
    })
}

/**
 * Calls `hook` with each muxer that the factory creates. The factory is modified in place, because
 * libp2p also reads its other properties.
 */
function withMuxerHook(
  factory: YamuxFactory,
  hook: (muxer: YamuxMuxer, connection: MessageStream) => void,
): YamuxFactory {
  const createStreamMuxer = factory.createStreamMuxer.bind(factory)
  return Object.assign(factory, {
    createStreamMuxer: (connection: MessageStream): YamuxMuxer => {
      const muxer = createStreamMuxer(connection)
      hook(muxer, connection)
      return muxer
    },
  })
}

/**
 * Returns a yamux muxer factory that enforces `limits` on the peer and adds a send window to each
 * connection.
 *
 * @param frameBytesMax the maximum window of a stream, which is also the maximum valid frame size
 */
export function limitedYamux(
  init: YamuxInit,
  frameBytesMax: number,
  limits = LIMITS,
): () => YamuxFactory {
  const create = yamux(init)
  return () =>
    withMuxerHook(create(), (muxer, connection) => {
      const checker = new FrameChecker(frameBytesMax, limits.idleFramesMax)
      const inbox = new Inbox(connection, muxer, checker, limits)
      muxer.onData = (data) => inbox.receive(data)
      addSendWindow(muxer)
      allowWidening(muxer, connection, checker)
      copyWhileBlocked(connection)
    })
}

/**
 * Copies outgoing data while the connection is blocked, so that streams can reuse their buffers. At
 * other times no copy is needed, because the data is encrypted immediately.
 */
function copyWhileBlocked(connection: MessageStream): void {
  const send = connection.send.bind(connection)
  connection.send = (data) =>
    send(
      connection.writableNeedsDrain
        ? Buffer.concat(data instanceof Uint8Array ? [data] : [...data])
        : data,
    )
}

/** Paused connections with unprocessed frames, in the order in which they will resume. */
const paused: Inbox[] = []

/**
 * Resumes one paused connection per turn of the event loop, which keeps each turn short no matter
 * how many are waiting.
 */
function resumeNext(): void {
  const inbox = paused.shift()
  if (paused.length > 0) setImmediate(resumeNext)
  inbox?.resume()
}

/** Feeds one connection's incoming data to its muxer, a limited number of frames at a time. */
class Inbox {
  readonly #connection: MessageStream
  readonly #muxer: YamuxMuxer
  readonly #handle: YamuxMuxer['onData']
  readonly #checker: FrameChecker
  readonly #limits: YamuxLimits
  #waiting = new Uint8ArrayList()
  #isPaused = false
  /** Number of frames processed since the last pause. */
  #handled = 0
  #unread = 0

  constructor(
    connection: MessageStream,
    muxer: YamuxMuxer,
    checker: FrameChecker,
    limits: YamuxLimits,
  ) {
    this.#connection = connection
    this.#muxer = muxer
    const { onData } = internalsOf<Pick<YamuxMuxer, 'onData'>>(muxer, 'yamux', {
      onData: 'function',
    })
    this.#handle = onData.bind(muxer)
    this.#checker = checker
    this.#limits = limits
  }

  /**
   * Buffers incoming data and processes it, unless the connection is paused.
   *
   * @throws DpsError if the peer exceeds a limit. The muxer then closes the connection.
   */
  receive(data: Uint8Array | Uint8ArrayList): void {
    this.#waiting.append(data)
    if (!this.#isPaused) this.#work()
  }

  resume(): void {
    this.#isPaused = false
    this.#handled = 0
    // The streams were closed with the connection, so there is no one to deliver the data to.
    if (this.#connection.status !== 'open') return
    try {
      this.#work()
    } catch (error) {
      this.#muxer.abort(error as Error)
      this.#connection.abort(error as Error)
    }
    if (!this.#isPaused && this.#connection.status === 'open') this.#connection.resume()
  }

  #work(): void {
    const { framesPerTurn, framesUnreadMax } = this.#limits
    const { frames, bytes } = this.#checker.read(this.#waiting, framesPerTurn - this.#handled)
    this.#unread = this.#connection.writableNeedsDrain ? this.#unread + frames : 0
    if (this.#unread > framesUnreadMax) {
      const offence = `the peer sent ${this.#unread} yamux frames without reading any responses`
      throw new DpsError('INVALID_ARGUMENT', offence)
    }
    this.#handled += frames
    if (this.#handled >= framesPerTurn) this.#pauseForATurn()
    const all = this.#waiting
    const isAll = bytes === all.length
    this.#waiting = isAll ? new Uint8ArrayList() : all.sublist(bytes)
    this.#handle(isAll ? all : all.sublist(0, bytes))
  }

  #pauseForATurn(): void {
    this.#isPaused = true
    paused.push(this)
    if (paused.length === 1) setImmediate(resumeNext)
    // Defer the pause until after this event, because a stream can't be paused while it is being
    // resumed.
    queueMicrotask(() => {
      if (this.#connection.status === 'open') this.#connection.pause()
    })
  }
}
