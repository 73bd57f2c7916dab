/** Types shared by the RPC client and server. */
import type { Stream } from '@libp2p/interface'
import type { Uint8ArrayList } from 'uint8arraylist'
import { type AbortOptions, DpsError, type DpsErrorOptions } from '../../base/index.js'

/** Opens and accepts the long-lived streams that carry RPC calls. */
export interface StreamOpener {
  /**
   * Opens a new stream to the peer, dialling it first if there is no connection.
   * @throws DpsError UNAVAILABLE if the peer is unreachable, UNIMPLEMENTED if it does not support
   *   the protocol
   */
  openStream(peerId: string, protocol: string, options?: AbortOptions): Promise<Stream>
  /**
   * Registers a handler for a protocol. `onStream` is called once for each stream that a peer
   * opens.
   *
   * @param options.reserveConnection if true, a connection on which a peer has opened this protocol
   *   is not used for any other protocol
   */
  handle(
    protocol: string,
    onStream: (stream: Stream, peerId: string) => void,
    options: { maxInboundStreams: number; maxOutboundStreams: number; reserveConnection?: boolean },
  ): Promise<void>
  unhandle(protocol: string): Promise<void>
  /** Closes all connections to a peer that repeatedly violates the protocol. */
  cutOff?(peerId: string, reason: DpsError): void
}

/**
 * Name of the event that is dispatched on a relayed stream when a direct route to the same peer
 * becomes available. The stream's owner should close the stream as soon as it is idle.
 */
export const BETTER_ROUTE_EVENT = 'better-route'

/** An incoming request, as passed to its handler. */
export interface Call {
  /** The caller's peer id, authenticated by the connection. */
  peer: string
  method: string
  /** The method-specific request message, still encoded. */
  payload: Uint8Array
  body: Uint8ArrayList
  /**
   * Aborted when the caller cancels, the deadline passes, the stream closes or the server stops.
   */
  signal: AbortSignal
  /** Identifies the request in the logs of both sides. May be empty. */
  requestId: string
  traceId: string
  /** The time at which the caller stops waiting, in milliseconds on the monotonic clock. */
  deadlineMs: number
}

export interface Reply {
  payload: Uint8Array
  body?: Uint8Array | Uint8ArrayList
  /**
   * Called exactly once, when the response has been handed to the connection or dropped. Until
   * then, its bytes count as memory in use.
   */
  onReleased?: () => void
}

/** A response, as returned to the caller. */
export interface CallResponse {
  payload: Uint8Array
  /**
   * The response body as uncopied network buffers. Empty if the body was written to `replyInto`.
   */
  body: Uint8ArrayList
  bodyBytes: number
}

/**
 * Handles a request and returns the response. If it throws a `DpsError`, the caller receives that
 * error code.
 */
export type CallHandler = (call: Call) => Promise<Reply>

export interface CallRequest {
  payload?: Uint8Array
  body?: Uint8Array | Uint8ArrayList
}

export interface PeerCallOptions extends AbortOptions {
  /**
   * Timeout after which the call fails with DEADLINE_EXCEEDED. The remaining time is sent to the
   * server.
   * @default the client's timeout
   */
  timeoutMs?: number
  /** Identifies the request in the logs of both sides. @default a new id */
  requestId?: string
  traceId?: string
  /** The trace ids of other requests that share this call. See `RequestIds`. */
  otherTraceIds?: readonly string[]
  /**
   * A buffer that the response body is written to as it arrives. It must be at least
   * `replyBodyBytesMax` bytes long, and is not written to after the call settles.
   */
  replyInto?: Uint8Array
  /**
   * Maximum size of the response body, in bytes. This size counts towards the bytes in flight, and
   * a larger body is a protocol violation.
   */
  replyBodyBytesMax?: number
  /**
   * Marks the method as idempotent. If the stream breaks, the request is then retried once with a
   * new deadline.
   */
  isRepeatable?: boolean
}

/**
 * Indicates that a peer violated the protocol. Its stream has been aborted, and the peer should be
 * trusted less.
 */
export class PeerViolationError extends DpsError {
  readonly peer: string

  constructor(peer: string, what: string, options?: DpsErrorOptions) {
    super('UNAVAILABLE', `peer ${peer} violated the protocol: ${what}`, options)
    this.name = 'PeerViolationError'
    this.peer = peer
  }
}
