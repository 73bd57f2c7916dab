/** The RPC server for calls between peers. */

import type { Stream } from '@libp2p/interface'
import type { Uint8ArrayList } from 'uint8arraylist'
import { DpsError, type Part } from '../../base/index.js'
import type { CallComponents } from './client.js'
import type { CallHeader, RequestHeader } from './codec.js'
import { PeerLink } from './link.js'
import { type CountCall, callMetrics } from './metrics.js'
import { RunningCall } from './running.js'
import { type CallHandler, PeerViolationError } from './types.js'

/** The parts of a request that are known before its body is read. */
export interface IncomingCall {
  peer: string
  method: string
  bodyBytes: number
}

export interface CallServerInit {
  protocol: string
  handlers: Record<string, CallHandler>
  /** Maximum size of a request body, in bytes. */
  maxBodyBytes: number
  /**
   * Checks a request before its body is read. If it throws, the error is sent to the caller and the
   * body is discarded.
   */
  admit?: (head: IncomingCall) => void
  /**
   * Maximum number of concurrent requests per peer. At this limit, the server stops reading the
   * peer's requests.
   * @default 256
   */
  maxInFlightPerPeer?: number
  /**
   * Maximum total body size of one peer's running requests. At this limit, the server stops reading
   * the peer's requests.
   * @default 16 MiB
   */
  maxInFlightBytesPerPeer?: number
  /**
   * Maximum number of streams per peer. A client needs only one, but briefly has more while a
   * connection is being replaced.
   * @default 4
   */
  maxStreamsPerPeer?: number
  /**
   * Threshold for disconnecting a peer, as the number of its streams that were rejected or
   * malformed within one minute.
   * @default 64
   */
  maxOffencesPerPeer?: number
  /**
   * Stall timeout, in milliseconds. A stream is aborted if it has pending data but makes no
   * progress for this long.
   * @default 30_000
   */
  stallTimeoutMs?: number
}

interface PeerState {
  links: Set<LinkState>
  inFlight: number
  inFlightBytes: number
  offences: number
  offencesSinceMs: number
}

interface LinkState {
  link: PeerLink
  calls: Map<number, RunningCall>
  lastCallId: number
  ended: boolean
}

// Number of streams that libp2p accepts beyond our own limit, so that this class can reject and
// count them.
const REFUSED_STREAMS = 128

const OFFENCES_WINDOW_MS = 60_000

/**
 * Serves the RPC calls of one protocol to all peers.
 *
 * A peer's requests run concurrently, up to per-peer limits. At a limit, the server stops reading
 * the peer's streams, so additional requests wait on the peer's side and use no memory here. If a
 * peer sends malformed frames, stalls or opens too many streams, those streams are aborted, and the
 * peer is eventually disconnected. Other peers are not affected.
 */
export class CallServer implements Part {
  readonly serviceId: string
  readonly #components: CallComponents
  readonly #init: Required<CallServerInit>
  readonly #peers = new Map<string, PeerState>()
  readonly #count: CountCall
  #sweep: NodeJS.Timeout | undefined
  #stopped = true

  constructor(components: CallComponents, init: CallServerInit) {
    this.serviceId = `server ${init.protocol}`
    this.#components = components
    this.#init = {
      admit: () => {},
      maxInFlightPerPeer: 256,
      maxInFlightBytesPerPeer: 16 * 1024 * 1024,
      maxStreamsPerPeer: 4,
      maxOffencesPerPeer: 64,
      stallTimeoutMs: 30_000,
      ...init,
    }
    this.#count = callMetrics(components.metrics, 'server', init.protocol)
  }

  /** Registers the protocol and starts accepting streams from peers. */
  async start(): Promise<void> {
    this.#stopped = false
    const { protocol, maxStreamsPerPeer, stallTimeoutMs } = this.#init
    await this.#components.streams.handle(
      protocol,
      (stream, peerId) => this.#onStream(stream, peerId),
      // libp2p's limit is far above ours, so that excess streams are rejected and counted here.
      { maxInboundStreams: maxStreamsPerPeer + REFUSED_STREAMS, maxOutboundStreams: 8 },
    )
    this.#sweep = setInterval(() => this.#onSweep(), Math.max(10, stallTimeoutMs / 4))
    this.#sweep.unref()
  }

  /** Stops the server, aborting all streams and running calls. */
  async stop(): Promise<void> {
    this.#stopped = true
    clearInterval(this.#sweep)
    await this.#components.streams.unhandle(this.#init.protocol)
    const error = new DpsError('UNAVAILABLE', 'this node is stopping')
    for (const peer of this.#peers.values()) {
      for (const { link } of [...peer.links]) link.abort(error)
    }
    this.#peers.clear()
  }

  /** Number of requests currently being handled, across all peers. */
  get inFlight(): number {
    let sum = 0
    for (const peer of this.#peers.values()) sum += peer.inFlight
    return sum
  }

  #onStream(stream: Stream, peerId: string): void {
    const peer = this.#peer(peerId)
    if (this.#stopped || peer.links.size >= this.#init.maxStreamsPerPeer) {
      stream.abort(new DpsError('RESOURCE_EXHAUSTED', 'too many streams'))
      this.#countOffence(peerId, peer, 'it opened too many streams')
      return
    }
    const link = new PeerLink(stream, {
      peer: peerId,
      bodyBytesMax: this.#init.maxBodyBytes,
      onHeader: (header, bodyBytes) => this.#checkHeader(peer, state, header, bodyBytes),
      onFrame: (header, body) => this.#onFrame(state, header, body),
      onEnd: () => {
        state.ended = true
        this.#closeWhenDone(state)
      },
      onClosed: (error) => this.#onClosed(peerId, peer, state, error),
    })
    const state: LinkState = { link, calls: new Map(), lastCallId: 0, ended: false }
    peer.links.add(state)
    // The peer may have reached its limits on another stream.
    if (this.#isAtLimit(peer)) link.reader.hold()
  }

  /**
   * Validates an incoming frame header, registers the call if the frame is a request, and decides
   * whether to keep the body.
   *
   * @throws DpsError INVALID_ARGUMENT if the client violated the protocol
   */
  #checkHeader(
    peer: PeerState,
    state: LinkState,
    header: CallHeader,
    bodyBytes: number,
  ): 'keep' | 'drop' {
    if (header.kind !== 'request') {
      if (header.kind !== 'cancel') {
        throw new DpsError('INVALID_ARGUMENT', `unexpected ${header.kind} frame from a client`)
      }
      if (bodyBytes > 0) throw new DpsError('INVALID_ARGUMENT', 'a cancel frame has a body')
      if (header.callId > state.lastCallId) {
        throw new DpsError('INVALID_ARGUMENT', 'received a cancel frame for an unknown call')
      }
      return 'keep'
    }
    // Small requests may overtake large ones, so ids can arrive out of order. Only reject an id
    // that is still in use.
    if (state.calls.has(header.callId)) {
      throw new DpsError('INVALID_ARGUMENT', `call id ${header.callId} is in use`)
    }
    state.lastCallId = Math.max(state.lastCallId, header.callId)
    const refusal = this.#refusal(state, header, bodyBytes)
    this.#begin(peer, state, header, refusal === undefined ? bodyBytes : 0, refusal)
    return refusal === undefined ? 'keep' : 'drop'
  }

  #refusal(state: LinkState, header: RequestHeader, bodyBytes: number): unknown {
    const { handlers, admit, protocol } = this.#init
    if (!Object.hasOwn(handlers, header.method)) {
      return new DpsError('UNIMPLEMENTED', `${protocol} has no method ${header.method}`)
    }
    try {
      admit({ peer: state.link.peer, method: header.method, bodyBytes })
    } catch (error) {
      return error
    }
    return undefined
  }

  #begin(
    peer: PeerState,
    state: LinkState,
    header: RequestHeader,
    bytes: number,
    refusal: unknown,
  ): void {
    const startedMs = performance.now()
    const known = Object.hasOwn(this.#init.handlers, header.method)
    peer.inFlight++
    peer.inFlightBytes += bytes
    if (this.#isAtLimit(peer)) for (const each of peer.links) each.link.reader.hold()
    const call = new RunningCall(state.link, header, {
      log: this.#components.log,
      onDone: (code) => {
        state.calls.delete(header.callId)
        this.#count(known ? header.method : 'unknown', code, performance.now() - startedMs)
        peer.inFlight--
        peer.inFlightBytes -= bytes
        if (!this.#isAtLimit(peer)) for (const each of peer.links) each.link.reader.release()
        this.#closeWhenDone(state)
      },
    })
    state.calls.set(header.callId, call)
    if (refusal !== undefined) call.refuse(refusal)
  }

  #onFrame(state: LinkState, header: CallHeader, body: Uint8ArrayList): void {
    const call = state.calls.get(header.callId)
    // The call has already completed, or was rejected or cancelled.
    if (call === undefined) return
    if (header.kind === 'request') call.run(this.#init.handlers[header.method]!, body)
    else if (header.kind === 'cancel')
      call.cancel(new DpsError('CANCELLED', 'the caller cancelled the call'))
  }

  #isAtLimit(peer: PeerState): boolean {
    return (
      peer.inFlight >= this.#init.maxInFlightPerPeer ||
      peer.inFlightBytes >= this.#init.maxInFlightBytesPerPeer
    )
  }

  #closeWhenDone(state: LinkState): void {
    if (state.ended && state.calls.size === 0) void state.link.close()
  }

  #onClosed(peerId: string, peer: PeerState, state: LinkState, error: DpsError): void {
    peer.links.delete(state)
    for (const call of [...state.calls.values()]) call.cancel(error)
    if (error instanceof PeerViolationError) {
      this.#components.log.warn(
        { component: 'calls', peer: peerId, protocol: this.#init.protocol, err: error },
        'closed the stream of a peer that violated the protocol',
      )
      this.#countOffence(peerId, peer, error.message)
    }
  }

  #countOffence(peerId: string, peer: PeerState, what: string): void {
    const now = performance.now()
    if (now - peer.offencesSinceMs > OFFENCES_WINDOW_MS) {
      peer.offences = 0
      peer.offencesSinceMs = now
    }
    peer.offences++
    if (peer.offences < this.#init.maxOffencesPerPeer) return
    peer.offences = 0
    this.#components.streams.cutOff?.(peerId, new PeerViolationError(peerId, what))
  }

  #peer(peerId: string): PeerState {
    let peer = this.#peers.get(peerId)
    if (peer === undefined) {
      peer = { links: new Set(), inFlight: 0, inFlightBytes: 0, offences: 0, offencesSinceMs: 0 }
      this.#peers.set(peerId, peer)
    }
    return peer
  }

  #onSweep(): void {
    const now = performance.now()
    for (const [peerId, peer] of this.#peers) {
      for (const { link } of [...peer.links]) link.checkStall(now, this.#init.stallTimeoutMs)
      const forgettable =
        peer.links.size === 0 &&
        peer.inFlight === 0 &&
        now - peer.offencesSinceMs > OFFENCES_WINDOW_MS
      if (forgettable) this.#peers.delete(peerId)
    }
  }
}
