/** Yamux with limits for the peer. They protect the memory and the event loop of a node. */
import { yamux } from '@chainsafe/libp2p-yamux'
import type { MessageStream, Stream } from '@libp2p/interface'
import { Uint8ArrayList } from 'uint8arraylist'
import { DpsError } from '../../base/index.js'
import { addSendWindow } from '../frames/send-window.js'
import { FrameChecker } from './yamux-frames.js'

export interface YamuxLimits {
  /** Frames that a peer may send while the connection can't be written to. A correct peer stays far below it. */
  framesUnreadMax: number
  /** Frames of one connection before other work is done. On a busy machine, each may take 250 µs. */
  framesPerTurn: number
  /** See {@link FrameChecker}. */
  idleFramesMax: number
}

const LIMITS: YamuxLimits = { framesUnreadMax: 50_000, framesPerTurn: 100, idleFramesMax: 10_000 }

/** The first window of each stream between nodes of this program. */
const FIRST_WINDOW_BYTES = 1024 * 1024
const WINDOW_BYTES_MAX = 2 * FIRST_WINDOW_BYTES

type YamuxInit = NonNullable<Parameters<typeof yamux>[0]>
type YamuxFactory = ReturnType<ReturnType<typeof yamux>>
type YamuxMuxer = ReturnType<YamuxFactory['createStreamMuxer']>

/** The muxer of this program. Both ends need the same first window. */
export function nodeYamux(): () => YamuxFactory {
  const streamOptions = {
    initialStreamWindowSize: FIRST_WINDOW_BYTES,
    maxStreamWindowSize: WINDOW_BYTES_MAX,
    // The window must be smaller than the read buffer.
    maxReadBufferLength: 2 * WINDOW_BYTES_MAX,
    // Long-lived streams are often idle. If this timeout closes one, the next call opens a new stream.
    inactivityTimeout: 10 * 60_000,
  }
  const init = {
    streamOptions,
    maxInboundStreams: 1024,
    maxOutboundStreams: 1024,
    // These pings only measure the round trip, from which yamux sizes its windows. `Liveness` sends the heartbeats.
    keepAliveInterval: 5 * 60_000,
  }
  return limitedYamux(init, WINDOW_BYTES_MAX)
}

/** @param frameBytesMax the largest window of a stream, which is also the largest valid frame */
export function limitedYamux(
  init: YamuxInit,
  frameBytesMax: number,
  limits = LIMITS,
): () => YamuxFactory {
  const create = yamux(init)
  return () => {
    const factory = create()
    const createStreamMuxer = factory.createStreamMuxer.bind(factory)
    // Changes the objects that yamux created, because libp2p also reads their other properties.
    return Object.assign(factory, {
      createStreamMuxer: (connection: MessageStream): YamuxMuxer => {
        const muxer = createStreamMuxer(connection)
        const checker = new FrameChecker(frameBytesMax, limits.idleFramesMax)
        const inbox = new Inbox(connection, muxer, checker, limits)
        muxer.onData = (data) => inbox.receive(data)
        addSendWindow(muxer)
        copyWhileBlocked(connection)
        return muxer
      },
    })
  }
}

/** Bytes are encrypted at once, unless the connection is blocked. Only then are they copied, so that streams may reuse their buffers. */
function copyWhileBlocked(connection: MessageStream): void {
  const send = connection.send.bind(connection)
  connection.send = (data) =>
    send(
      connection.writableNeedsDrain
        ? Buffer.concat(data instanceof Uint8Array ? [data] : [...data])
        : data,
    )
}

/** Connections whose frames wait, in the order in which they resume. */
const paused: Inbox[] = []

/** One connection resumes in each turn of the event loop. So a turn stays short, however many connections wait. */
function resumeNext(): void {
  const inbox = paused.shift()
  if (paused.length > 0) setImmediate(resumeNext)
  inbox?.resume()
}

/** Hands the data of one connection to its muxer, a limited number of frames at a time. */
class Inbox {
  readonly #connection: MessageStream
  readonly #muxer: YamuxMuxer
  readonly #handle: YamuxMuxer['onData']
  readonly #checker: FrameChecker
  readonly #limits: YamuxLimits
  #waiting = new Uint8ArrayList()
  #isPaused = false
  /** Frames handled since the last pause. */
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
    this.#handle = muxer.onData.bind(muxer)
    this.#checker = checker
    this.#limits = limits
  }

  /** @throws DpsError if the peer breaks a limit. The muxer then ends the connection. */
  receive(data: Uint8Array | Uint8ArrayList): void {
    this.#waiting.append(data)
    if (!this.#isPaused) this.#work()
  }

  resume(): void {
    this.#isPaused = false
    this.#handled = 0
    // The streams ended with the connection, so nobody would get the data.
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
      const offence = `the peer sent ${this.#unread} yamux frames and read no answer`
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
    // Runs after this event, because a stream can't be paused while it is being resumed.
    queueMicrotask(() => {
      if (this.#connection.status === 'open') this.#connection.pause()
    })
  }
}

/** The first window of a stream in every program that speaks yamux. */
const STANDARD_WINDOW_BYTES = 256 * 1024

/**
 * Limits a new stream to the standard initial window of yamux. Use it for peers that run another program. Our yamux
 * assumes that the peer's initial window is as large as ours, but other programs close the connection when more than
 * the standard window arrives. https://github.com/hashicorp/yamux/blob/master/spec.md
 *
 * @returns the same stream
 */
export function withStandardWindow(stream: Stream): Stream {
  const { sendWindowCapacity: assumed } = stream as Stream & { sendWindowCapacity?: number }
  if (assumed === undefined) return stream
  const extraBytes = FIRST_WINDOW_BYTES - STANDARD_WINDOW_BYTES
  return Object.assign(stream, { sendWindowCapacity: assumed - extraBytes })
}
