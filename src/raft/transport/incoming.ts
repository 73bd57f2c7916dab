/**
 * Handles the streams that other members open to this node. Nothing is processed until the sender
 * has been verified.
 */
import type { Stream } from '@libp2p/interface'
import type { Uint8ArrayList } from 'uint8arraylist'
import { DpsError, toDpsError, type WallClock } from '../../base/index.js'
import { FrameReader, FrameWriter } from '../../network/index.js'
import type { Log } from '../../observability/index.js'
import type { NodeId } from '../core/configuration.js'
import type { Clones } from './clones.js'
import { RAFT_HEADER_BYTES_MAX } from './link.js'
import {
  decodeFrame,
  encodePong,
  encodeRefusal,
  type Frame,
  type Hello,
  messageFrom,
} from './message-codec.js'
import type { Receiver } from './transport.js'

/**
 * Maximum size, in bytes, of an append's body. Raft limits an append to 1 MiB, or to a single
 * larger entry.
 */
const APPEND_BYTES_MAX = 4 * 1024 * 1024
/**
 * Time, in milliseconds, after which a rejected stream is closed, even if the peer keeps it open.
 */
const REFUSED_MS = 2000
/** Maximum number of streams that have not sent their hello yet. */
const WITHOUT_HELLO_MAX = 64
/** Time, in milliseconds, that a new stream has to send its hello. */
const HELLO_MS = 5000

export interface IncomingComponents {
  clock: WallClock
  log: Log
  clones: Clones
  /**
   * Verifies that a peer may send messages as the member given in its hello.
   * @throws DpsError with the reason for rejecting the stream
   */
  check(peerId: string, hello: Hello): void
  /** Called when a new stream from a member has been accepted. */
  onAccepted(from: NodeId): void
}

interface MemberStream {
  stream: Stream
  peerId: string
  writer: FrameWriter
  hello: Hello | undefined
  timer: NodeJS.Timeout | undefined
}

/**
 * Accepts inbound Raft streams, verifies their senders, replies to pings and passes messages to the
 * receiver.
 */
export class Incoming {
  readonly #components: IncomingComponents
  readonly #withoutHello = new Set<MemberStream>()
  /** The current stream of each member. A new stream replaces the old one. */
  readonly #byMember = new Map<NodeId, MemberStream>()
  #receiver: Pick<Receiver, 'receive'> | undefined

  constructor(components: IncomingComponents) {
    this.#components = components
  }

  /** Starts accepting streams and delivering their messages to `receiver`. */
  start(receiver: Pick<Receiver, 'receive'>): void {
    this.#receiver = receiver
  }

  /** Aborts all inbound streams and stops accepting new ones. */
  stop(): void {
    this.#receiver = undefined
    const error = new DpsError('UNAVAILABLE', 'this replica is stopping')
    for (const incoming of [...this.#withoutHello, ...this.#byMember.values()])
      this.#end(incoming, error)
  }

  /** Closes the streams of nodes that are no longer members. */
  recheck(knows: (id: NodeId) => boolean): void {
    for (const [id, incoming] of this.#byMember) {
      if (!knows(id))
        this.#refuse(
          incoming,
          new DpsError('PERMISSION_DENIED', `${id} is not a member of this cluster`),
        )
    }
  }

  /**
   * Starts reading a new inbound stream, which must begin with a hello. Aborts the stream if the
   * transport is stopped or too many handshakes are pending.
   */
  accept(stream: Stream, peerId: string): void {
    if (this.#receiver === undefined || this.#withoutHello.size >= WITHOUT_HELLO_MAX) {
      stream.abort(new DpsError('UNAVAILABLE', 'this node is not accepting Raft streams right now'))
      return
    }
    const writer = new FrameWriter(stream)
    const incoming: MemberStream = { stream, peerId, writer, hello: undefined, timer: undefined }
    const late = () =>
      this.#end(
        incoming,
        new DpsError('DEADLINE_EXCEEDED', "timed out waiting for the member's hello"),
      )
    incoming.timer = setTimeout(late, HELLO_MS)
    incoming.timer.unref()
    this.#withoutHello.add(incoming)
    new FrameReader<Frame>(stream, {
      headerBytesMax: RAFT_HEADER_BYTES_MAX,
      bodyBytesMax: APPEND_BYTES_MAX,
      onHeader: (bytes, bodyBytes) => {
        const header = decodeFrame(bytes)
        const takes = header.kind === 'message' && incoming.hello !== undefined
        if (bodyBytes > 0 && !takes) {
          throw new DpsError('INVALID_ARGUMENT', 'raft: unexpected body in a frame')
        }
        return { header, body: takes ? 'keep' : 'drop' }
      },
      onFrame: (frame, body) => this.#onFrame(incoming, frame, () => ownCopy(body)),
      onEnd: () => this.#end(incoming, new DpsError('UNAVAILABLE', 'the member closed its stream')),
      onError: (error) => {
        if (error.code === 'INVALID_ARGUMENT') {
          const what = 'closed the Raft stream of a peer that sent invalid data'
          this.#components.log.warn({ peer: peerId, err: error }, what)
        }
        this.#end(incoming, error)
      },
    })
  }

  #onFrame(incoming: MemberStream, frame: Frame, body: () => Uint8Array): void {
    const { hello } = incoming
    if (hello === undefined) {
      if (frame.kind !== 'hello')
        throw new DpsError('INVALID_ARGUMENT', 'raft: the first frame must be a hello')
      this.#onHello(incoming, frame.hello)
    } else if (this.#byMember.get(hello.from) !== incoming) {
      // The stream was rejected or replaced. Ignore the frames that were still in flight.
    } else if (frame.kind === 'ping') {
      const { clock, clones } = this.#components
      clones.heard(hello.from)
      incoming.writer.write({
        header: encodePong(frame.number, clock.now(), clones.has(hello.from)),
      })
    } else if (frame.kind === 'message') {
      this.#receiver?.receive(messageFrom(frame.message, body(), hello))
    } else {
      throw new DpsError('INVALID_ARGUMENT', `raft: unexpected ${frame.kind} frame`)
    }
  }

  #onHello(incoming: MemberStream, hello: Hello): void {
    incoming.hello = hello
    clearTimeout(incoming.timer)
    this.#withoutHello.delete(incoming)
    try {
      this.#components.check(incoming.peerId, hello)
    } catch (error) {
      this.#refuse(incoming, toDpsError(error))
      return
    }
    if (
      hello.instance !== undefined &&
      !this.#components.clones.admit(hello.from, hello.instance)
    ) {
      const error = new DpsError('ALREADY_EXISTS', `another running node has the id ${hello.from}`)
      this.#refuse(incoming, error)
      return
    }
    const old = this.#byMember.get(hello.from)
    this.#byMember.set(hello.from, incoming)
    if (old !== undefined)
      this.#end(old, new DpsError('ABORTED', 'the member opened a newer stream'))
    this.#components.onAccepted(hello.from)
  }

  /**
   * Rejects a stream. Sends the reason before closing, so that it appears in the other node's log.
   */
  #refuse(incoming: MemberStream, error: DpsError): void {
    this.#forget(incoming)
    const { stream, writer } = incoming
    writer.write({ header: encodeRefusal(error) })
    incoming.timer = setTimeout(() => stream.abort(error), REFUSED_MS)
    incoming.timer.unref()
    stream.addEventListener('close', () => clearTimeout(incoming.timer))
    void writer.flushed().then(() => stream.close().catch(() => {}))
  }

  #end(incoming: MemberStream, error: DpsError): void {
    clearTimeout(incoming.timer)
    this.#forget(incoming)
    incoming.writer.end()
    incoming.stream.abort(error)
  }

  #forget(incoming: MemberStream): void {
    this.#withoutHello.delete(incoming)
    const from = incoming.hello?.from
    if (from !== undefined && this.#byMember.get(from) === incoming) this.#byMember.delete(from)
  }
}

/**
 * Copies a frame's body into its own buffer. Entries stay in memory for a long time, so they must
 * not keep network buffers alive, or share a slab of Node's buffer pool with short-lived data.
 */
function ownCopy(body: Uint8ArrayList): Uint8Array {
  const copy = new Uint8Array(body.byteLength)
  let at = 0
  for (const piece of body) {
    copy.set(piece, at)
    at += piece.byteLength
  }
  return copy
}
