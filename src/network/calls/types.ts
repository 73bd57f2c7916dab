/** Types shared by the client and the server of calls. */
import type { Stream } from '@libp2p/interface'
import type { Uint8ArrayList } from 'uint8arraylist'
import { type AbortOptions, DpsError, type DpsErrorOptions } from '../../base/index.js'

/** Opens long-lived streams for calls, by peer and protocol. */
export interface StreamOpener {
  /**
   * Opens a new stream to the peer, and dials it first if there is no connection.
   * @throws DpsError UNAVAILABLE if the peer can't be reached, UNIMPLEMENTED if it doesn't speak
   * the protocol
   */
  openStream(peerId: string, protocol: string, options?: AbortOptions): Promise<Stream>
  /**
   * Serves a protocol. `onStream` is called once for each stream that a peer opens.
   *
   * @param options.reserveConnection if true, no other protocol uses a connection on which a peer
   * has opened this one
   */
  handle(
    protocol: string,
    onStream: (stream: Stream, peerId: string) => void,
    options: { maxInboundStreams: number; maxOutboundStreams: number; reserveConnection?: boolean },
  ): Promise<void>
  unhandle(protocol: string): Promise<void>
  /** Closes every connection to a peer that keeps breaking the protocol. */
  cutOff?(peerId: string, reason: DpsError): void
}

/**
 * An event of a stream through a relay: a new stream to the same peer would be direct. The owner
 * of the stream should close it as soon as that interrupts nothing.
 */
export const BETTER_ROUTE_EVENT = 'better-route'

/** A request as the handler receives it. */
export interface Call {
  /** The caller's peer id, authenticated by the connection. */
  peer: string
  method: string
  /** The method's own message, not decoded yet. */
  payload: Uint8Array
  body: Uint8ArrayList
  /** Aborts when the caller cancels, the deadline passes, the stream ends or the server stops. */
  signal: AbortSignal
  /** Identifies the request in the logs of both sides. May be empty. */
  requestId: string
  traceId: string
  /** When the caller stops waiting, in milliseconds of the monotonic clock. */
  deadlineMs: number
}

export interface Reply {
  payload: Uint8Array
  body?: Uint8Array | Uint8ArrayList
  /**
   * Called exactly once, when the bytes are no longer needed here: they were handed to the
   * connection, or dropped. Until then they count as used memory.
   */
  onReleased?: () => void
}

/** A reply as the caller receives it. */
export interface Answer {
  payload: Uint8Array
  /**
   * Pieces as they arrived from the network, not copied. Empty if `replyInto` received the body.
   */
  body: Uint8ArrayList
  bodyBytes: number
}

/** Answers a request. If it throws a `DpsError`, the caller receives its code. */
export type CallHandler = (call: Call) => Promise<Reply>

export interface CallRequest {
  payload?: Uint8Array
  body?: Uint8Array | Uint8ArrayList
}

export interface PeerCallOptions extends AbortOptions {
  /**
   * Deadline of the call, after which it fails with DEADLINE_EXCEEDED. The server receives the
   * remaining time.
   * @default the client's
   */
  timeoutMs?: number
  /** Identifies the request in the logs of both sides. @default a new id */
  requestId?: string
  traceId?: string
  /** See `RequestIds`. */
  otherTraceIds?: readonly string[]
  /**
   * Receives the reply's body as it arrives. Must be at least `replyBodyBytesMax` long. Written to
   * only until the call settles.
   */
  replyInto?: Uint8Array
  /**
   * Largest body that the reply may have. It counts as in flight, and a larger one breaks the
   * protocol.
   */
  replyBodyBytesMax?: number
  /** Set it if the method may run twice. If the stream breaks, the request is then sent once more, with a new deadline. */
  isRepeatable?: boolean
}

/** The peer broke the protocol. Its stream was aborted, and the peer should be trusted less. */
export class PeerViolationError extends DpsError {
  readonly peer: string

  constructor(peer: string, what: string, options?: DpsErrorOptions) {
    super('UNAVAILABLE', `peer ${peer} broke the protocol: ${what}`, options)
    this.name = 'PeerViolationError'
    this.peer = peer
  }
}
