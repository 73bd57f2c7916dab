/**
 * The RPC client for calls between peers.
 *
 * The client keeps one long-lived stream to each peer and multiplexes all requests over it,
 * matching responses to requests by call id. This avoids opening a stream and negotiating the
 * protocol for every request. A stream is opened on first use and closed when it has been idle for
 * a while. A relayed stream is also closed once a direct route exists and no call is in flight.
 *
 * The number of requests and bytes in flight is limited per peer, and additional calls wait in the
 * client in FIFO order. The request limit is below the server's, because a server at its limit
 * stops reading the stream and would then not see cancellations either.
 *
 * Invariants:
 * - Every call settles exactly once. Its deadline includes the time spent queueing and opening the
 *   stream.
 * - A response to a call that has already settled is discarded.
 * - A response to a call id that was never issued, or one that is larger than the caller allowed,
 *   is a protocol violation and aborts the stream.
 * - A request is sent again only if the caller has marked it as repeatable, and then only once.
 */
import type { Uint8ArrayList } from 'uint8arraylist'
import { Deadline, DpsError, type Part, toDpsError } from '../../base/index.js'
import { type Log, type Metrics, newRequestId } from '../../observability/index.js'
import type { BodySink } from '../frames/reader.js'
import { widenReceiveWindow } from '../workarounds/yamux.js'
import { type CallHeader, TIMEOUT_MS_MAX } from './codec.js'
import { PeerLink } from './link.js'
import { type CountCall, callMetrics, replyBytesMetric } from './metrics.js'
import { type PendingCallInit, PendingPeerCall } from './pending-call.js'
import {
  BETTER_ROUTE_EVENT,
  type CallRequest,
  type CallResponse,
  type PeerCallOptions,
  PeerViolationError,
  type StreamOpener,
} from './types.js'

export interface CallComponents {
  streams: StreamOpener
  log: Log
  metrics?: Metrics
}

export interface CallClientInit {
  protocol: string
  /** Maximum size of a response body, in bytes. */
  maxBodyBytes: number
  /**
   * Maximum number of requests in flight to one peer. Additional requests are queued in the client.
   * The limit is below the server's, so that a cancellation never gets stuck behind requests that
   * the server is not reading yet.
   * @default 128
   */
  maxInFlightPerPeer?: number
  /**
   * Maximum total size of the request bodies and expected response bodies in flight to one peer.
   * @default 64 MiB
   */
  maxInFlightBytesPerPeer?: number
  /**
   * Set if responses carry bulk data. The stream's window then grows with the distance of the peer.
   * @default false
   */
  receivesBulk?: boolean
  /**
   * Timeout for calls that don't set their own `timeoutMs`.
   * @default 30_000
   */
  timeoutMs?: number
  /**
   * Timeout for opening a stream, including dialling the peer.
   * @default 10_000
   */
  openTimeoutMs?: number
  /**
   * Stall timeout, in milliseconds. A stream is aborted if it has pending data but makes no
   * progress for this long.
   * @default 30_000
   */
  stallTimeoutMs?: number
  /**
   * Idle timeout, in milliseconds. A stream is closed after it has carried no calls for this long.
   * @default 60_000
   */
  idleTimeoutMs?: number
}

interface PeerState {
  link: PeerLink | undefined
  /**
   * A relayed link that has been superseded by a direct route. It is closed as soon as no call is
   * in flight.
   */
  outdated: PeerLink | undefined
  /** Set while new calls wait, so that those on the outdated link can finish. */
  draining?: NodeJS.Timeout | undefined
  opening: Promise<PeerLink> | undefined
  calls: Map<number, PendingPeerCall>
  nextCallId: number
  inFlight: number
  inFlightBytes: number
  waiting: Set<{ bytes: number; admit: () => void }>
  idleSinceMs: number
}

/** Maximum time for which bulk calls wait so that a relayed stream can become idle. */
const DRAIN_MS = 3_000

class StreamLostError extends DpsError {}

/**
 * Makes RPC calls to other peers using one protocol.
 *
 * A call fails with
 * - the error code that the server returned;
 * - UNAVAILABLE if the peer is unreachable or the stream breaks. In that case, it is unknown
 *   whether the server executed the request;
 * - DEADLINE_EXCEEDED after `timeoutMs`, which includes the time spent queueing and opening the
 *   stream;
 * - `signal.reason` when aborted;
 * - `PeerViolationError` if the peer violated the protocol.
 *
 * A call is retried only if `isRepeatable` is set, because only the caller knows whether a method
 * is idempotent. When a call is aborted or times out, the server is told to cancel it.
 */
export class CallClient implements Part {
  readonly serviceId: string
  readonly #components: CallComponents
  readonly #init: Required<CallClientInit>
  readonly #peers = new Map<string, PeerState>()
  readonly #count: CountCall
  readonly #countBytes: (bytes: number) => void
  #sweep: NodeJS.Timeout | undefined
  #stopped = false

  constructor(components: CallComponents, init: CallClientInit) {
    this.serviceId = `client ${init.protocol}`
    this.#components = components
    this.#init = {
      receivesBulk: false,
      maxInFlightPerPeer: 128,
      maxInFlightBytesPerPeer: 64 * 1024 * 1024,
      timeoutMs: 30_000,
      openTimeoutMs: 10_000,
      stallTimeoutMs: 30_000,
      idleTimeoutMs: 60_000,
      ...init,
    }
    this.#count = callMetrics(components.metrics, 'client', init.protocol)
    this.#countBytes = replyBytesMetric(components.metrics, init.protocol)
  }

  /** Enables calls. Streams are not opened until they are needed. */
  async start(): Promise<void> {
    this.#stopped = false
  }

  /** Stops the client and aborts all streams. Calls in flight fail with UNAVAILABLE. */
  async stop(): Promise<void> {
    this.#stopped = true
    clearInterval(this.#sweep)
    this.#sweep = undefined
    const error = new DpsError('UNAVAILABLE', 'this node is stopping')
    for (const peer of [...this.#peers.values()]) {
      peer.link?.abort(error)
      this.#failAll(peer, error)
    }
    this.#peers.clear()
  }

  /**
   * Sends a request to a peer and returns its response. See {@link CallClient} for the possible
   * errors.
   */
  call(
    peerId: string,
    method: string,
    request: CallRequest = {},
    options: PeerCallOptions = {},
  ): Promise<CallResponse> {
    const attempt = () =>
      new Promise<CallResponse>((resolve, reject) => {
        this.#begin(peerId, method, request, options, {
          onReply: (payload, body, bodyBytes) => resolve({ payload, body, bodyBytes }),
          onFailed: reject,
        })
      })
    if (!options.isRepeatable) return attempt()
    return attempt().catch((error) => {
      if (error instanceof StreamLostError) return attempt()
      throw error
    })
  }

  /** Returns the ids of the peers to which a stream is currently open. */
  peers(): string[] {
    return [...this.#peers].filter(([, peer]) => peer.link?.usable).map(([peerId]) => peerId)
  }

  /**
   * Returns the number of bytes received on the open stream to the peer, or 0 if no stream is open.
   */
  receivedBytes(peerId: string): number {
    return this.#peers.get(peerId)?.link?.reader.receivedBytes ?? 0
  }

  #begin(
    peerId: string,
    method: string,
    request: CallRequest,
    options: PeerCallOptions,
    events: Pick<PendingCallInit, 'onReply' | 'onFailed'>,
  ): void {
    const peer = this.#peer(peerId)
    const replyBytesMax = Math.min(
      options.replyBodyBytesMax ?? this.#init.maxBodyBytes,
      options.replyInto?.byteLength ?? this.#init.maxBodyBytes,
      this.#init.maxBodyBytes,
    )
    const call = new PendingPeerCall({
      method,
      peerId,
      timeoutMs: Math.max(1, Math.min(options.timeoutMs ?? this.#init.timeoutMs, TIMEOUT_MS_MAX)),
      replyBytesMax,
      signal: options.signal,
      replyInto: options.replyInto,
      ...events,
    })
    const bytes =
      (request.body?.byteLength ?? 0) +
      (options.replyBodyBytesMax === undefined ? 0 : replyBytesMax)
    let admitted = false
    const waiting = { bytes, admit: () => enter() }
    call.onSettled = (code, elapsedMs) => {
      this.#count(method, code, elapsedMs)
      if (call.callId > 0) peer.calls.delete(call.callId)
      if (admitted) this.#finished(peer, bytes)
      else if (peer.waiting.delete(waiting)) this.#admitWaiting(peer)
    }
    const enter = (): void => {
      if (call.settled) return
      admitted = true
      peer.inFlight++
      peer.inFlightBytes += bytes
      if (peer.link?.usable) this.#send(peer, peer.link, call, request, options)
      else {
        this.#open(peerId, peer).then(
          (link) => this.#send(peer, link, call, request, options),
          (error) => call.fail(error),
        )
      }
    }
    if (this.#stopped) call.fail(new DpsError('UNAVAILABLE', 'this node is stopping'))
    else if (!call.settled) {
      if (peer.waiting.size === 0 && this.#fitsLimits(peer, bytes)) enter()
      else peer.waiting.add(waiting)
    }
  }

  #send(
    peer: PeerState,
    link: PeerLink,
    call: PendingPeerCall,
    request: CallRequest,
    options: PeerCallOptions,
  ): void {
    if (call.settled) return
    const callId = peer.nextCallId++
    peer.calls.set(callId, call)
    const requestId = options.requestId ?? newRequestId()
    call.sent(
      link,
      callId,
      link.send(
        {
          kind: 'request',
          callId,
          method: call.method,
          timeoutMs: call.remainingMs(),
          requestId,
          traceId: options.traceId ?? '',
          otherTraceIds: options.otherTraceIds,
          payload: request.payload ?? EMPTY,
        },
        request.body,
      ),
    )
  }

  #open(peerId: string, peer: PeerState): Promise<PeerLink> {
    if (peer.link?.usable) return Promise.resolve(peer.link)
    peer.opening ??= this.#openLink(peerId, peer).finally(() => {
      peer.opening = undefined
    })
    return peer.opening
  }

  async #openLink(peerId: string, peer: PeerState): Promise<PeerLink> {
    const { protocol, openTimeoutMs, maxBodyBytes } = this.#init
    const deadline = new Deadline(openTimeoutMs)
    const { signal } = deadline
    let stream: Awaited<ReturnType<StreamOpener['openStream']>>
    try {
      stream = await this.#components.streams.openStream(peerId, protocol, { signal })
    } catch (error) {
      if (signal.aborted) {
        throw new DpsError(
          'UNAVAILABLE',
          `peer ${peerId} did not respond within ${openTimeoutMs} ms`,
          {
            cause: error,
          },
        )
      }
      const known = toDpsError(error)
      if (known.code !== 'INTERNAL' && known.code !== 'CANCELLED') throw known
      throw new DpsError('UNAVAILABLE', `peer ${peerId} is unreachable: ${known.message}`, {
        cause: error,
      })
    } finally {
      deadline.clear()
    }
    const link: PeerLink = new PeerLink(stream, {
      peer: peerId,
      bodyBytesMax: maxBodyBytes,
      onHeader: (header, bodyBytes) => this.#checkHeader(peer, header, bodyBytes),
      onFrame: (header, body, bytes) => this.#onFrame(peer, header, body, bytes),
      onEnd: () => void link.close(),
      onClosed: (error) => this.#onClosed(peerId, peer, link, error),
    })
    if (this.#init.receivesBulk) widenReceiveWindow(stream)
    const events: EventTarget = stream
    events.addEventListener(BETTER_ROUTE_EVENT, () => {
      if (peer.outdated === link) return
      peer.outdated = link
      if (peer.inFlight === 0) this.#closeOutdated(peer)
      else if (this.#init.receivesBulk) this.#drain(peer)
    })
    if (this.#stopped) {
      link.abort(new DpsError('UNAVAILABLE', 'this node is stopping'))
    } else if (!link.closed) {
      peer.link = link
      this.#startSweep()
    }
    return link
  }

  /**
   * Validates an incoming frame header and decides what to do with the frame's body.
   *
   * @throws DpsError INVALID_ARGUMENT if the server violated the protocol
   */
  #checkHeader(peer: PeerState, header: CallHeader, bodyBytes: number): 'drop' | 'keep' | BodySink {
    if (header.kind === 'request' || header.kind === 'cancel') {
      throw new DpsError('INVALID_ARGUMENT', `unexpected ${header.kind} frame from a server`)
    }
    if (header.callId >= peer.nextCallId) {
      throw new DpsError('INVALID_ARGUMENT', 'received a response to an unknown call')
    }
    this.#countBytes(bodyBytes)
    const call = peer.calls.get(header.callId)
    // The call was abandoned, and its response crossed with our cancellation.
    if (call === undefined) return 'drop'
    call.checkFrame(header.kind, bodyBytes)
    return (header.kind === 'reply' ? call.sink : undefined) ?? 'keep'
  }

  #onFrame(peer: PeerState, header: CallHeader, body: Uint8ArrayList, bodyBytes: number): void {
    const call = peer.calls.get(header.callId)
    if (call === undefined) return
    if (header.kind === 'reply') call.reply(header.payload, body, bodyBytes)
    else if (header.kind === 'error') call.fail(header.error, true)
  }

  #onClosed(peerId: string, peer: PeerState, link: PeerLink, error: DpsError): void {
    if (error instanceof PeerViolationError) {
      this.#components.log.warn(
        { component: 'calls', peer: peerId, protocol: this.#init.protocol, err: error },
        'closed the stream of a peer that violated the protocol',
      )
    }
    if (peer.link === link) peer.link = undefined
    const lost =
      error instanceof PeerViolationError
        ? error
        : new StreamLostError('UNAVAILABLE', `lost the stream to peer ${peerId}`, { cause: error })
    for (const call of [...peer.calls.values()]) if (call.link === link) call.fail(lost)
  }

  #failAll(peer: PeerState, error: DpsError): void {
    for (const call of [...peer.calls.values()]) call.fail(error)
  }

  #fitsLimits(peer: PeerState, bytes: number): boolean {
    if (peer.inFlight === 0) return true
    return (
      peer.draining === undefined &&
      peer.inFlight < this.#init.maxInFlightPerPeer &&
      peer.inFlightBytes + bytes <= this.#init.maxInFlightBytesPerPeer
    )
  }

  #finished(peer: PeerState, bytes: number): void {
    peer.inFlight--
    peer.inFlightBytes -= bytes
    if (peer.inFlight === 0) {
      peer.idleSinceMs = performance.now()
      this.#closeOutdated(peer)
    }
    this.#admitWaiting(peer)
  }

  /** Holds new calls back for a moment, because a download would otherwise never leave its relay. */
  #drain(peer: PeerState): void {
    peer.draining ??= setTimeout(() => {
      peer.draining = undefined
      this.#admitWaiting(peer)
    }, DRAIN_MS).unref()
  }

  #closeOutdated(peer: PeerState): void {
    clearTimeout(peer.draining)
    peer.draining = undefined
    void peer.outdated?.close()
    peer.outdated = undefined
  }

  /** Admits queued calls in FIFO order, so that small requests can't starve a large one. */
  #admitWaiting(peer: PeerState): void {
    for (const waiting of peer.waiting) {
      if (!this.#fitsLimits(peer, waiting.bytes)) return
      peer.waiting.delete(waiting)
      waiting.admit()
    }
  }

  #peer(peerId: string): PeerState {
    let peer = this.#peers.get(peerId)
    if (peer === undefined) {
      peer = {
        link: undefined,
        outdated: undefined,
        opening: undefined,
        calls: new Map(),
        nextCallId: 1,
        inFlight: 0,
        inFlightBytes: 0,
        waiting: new Set(),
        idleSinceMs: performance.now(),
      }
      this.#peers.set(peerId, peer)
      this.#startSweep()
    }
    return peer
  }

  /**
   * Starts the timer that checks for stalled and idle streams. One timer serves all streams,
   * because these checks don't need precise timing.
   */
  #startSweep(): void {
    if (this.#sweep !== undefined || this.#stopped) return
    const { stallTimeoutMs, idleTimeoutMs } = this.#init
    const everyMs = Math.max(10, Math.min(stallTimeoutMs, idleTimeoutMs) / 4)
    this.#sweep = setInterval(() => this.#onSweep(), everyMs)
    this.#sweep.unref()
  }

  #onSweep(): void {
    const now = performance.now()
    for (const [peerId, peer] of this.#peers) {
      peer.link?.checkStall(now, this.#init.stallTimeoutMs)
      const idle = peer.inFlight === 0 && peer.waiting.size === 0 && peer.opening === undefined
      if (!idle || now - peer.idleSinceMs < this.#init.idleTimeoutMs) continue
      void peer.link?.close()
      this.#peers.delete(peerId)
    }
    if (this.#peers.size === 0) {
      clearInterval(this.#sweep)
      this.#sweep = undefined
    }
  }
}

const EMPTY = new Uint8Array(0)
