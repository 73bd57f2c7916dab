/** The client side of calls: one long-lived stream to each peer, with many requests in flight. */
import type { Uint8ArrayList } from 'uint8arraylist'
import { DpsError, type Part, toDpsError } from '../../base/index.js'
import { type Log, type Metrics, newRequestId } from '../../observability/index.js'
import type { BodySink } from '../frames/reader.js'
import { type CallHeader, TIMEOUT_MS_MAX } from './codec.js'
import { PeerLink } from './link.js'
import { type CountCall, callMetrics } from './metrics.js'
import { type PendingCallInit, PendingPeerCall } from './pending-call.js'
import {
  type Answer,
  BETTER_ROUTE_EVENT,
  type CallRequest,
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
  /** Largest body of a reply. */
  maxBodyBytes: number
  /**
   * Requests in flight to one peer; further ones wait in this client. It is below the server's own
   * limit, so that a cancel never waits behind requests that the server doesn't read yet.
   * @default 128
   */
  maxInFlightPerPeer?: number
  /** Request bodies plus expected reply bodies in flight for one peer. @default 64 MiB */
  maxInFlightBytesPerPeer?: number
  /** Deadline of a call without a `timeoutMs` of its own. @default 30_000 */
  timeoutMs?: number
  /** Deadline for opening a stream, including the dial. @default 10_000 */
  openTimeoutMs?: number
  /** The stream is aborted if data is waiting and nothing moves for this long. @default 30_000 */
  stallTimeoutMs?: number
  /** A stream without calls is closed after this time. @default 60_000 */
  idleTimeoutMs?: number
}

interface PeerState {
  link: PeerLink | undefined
  /** A link through a relay that is closed as soon as no call is in flight. */
  outdated: PeerLink | undefined
  opening: Promise<PeerLink> | undefined
  calls: Map<number, PendingPeerCall>
  nextCallId: number
  inFlight: number
  inFlightBytes: number
  waiting: Set<{ bytes: number; admit: () => void }>
  idleSinceMs: number
}

class StreamLostError extends DpsError {}

/**
 * Calls one protocol of other peers.
 *
 * A call fails with
 * - the code that the server returned;
 * - UNAVAILABLE when the peer can't be reached or the stream breaks. Whether the server acted on
 *   the request is then unknown;
 * - DEADLINE_EXCEEDED after `timeoutMs`, which includes waiting and opening the stream;
 * - `signal.reason` when aborted;
 * - `PeerViolationError` when the peer broke the protocol.
 *
 * A call is repeated only with `isRepeatable`, because only the caller knows whether a method may run
 * twice. When a call is aborted or misses its deadline, the server is told to cancel it.
 */
export class CallClient implements Part {
  readonly serviceId: string
  readonly #components: CallComponents
  readonly #init: Required<CallClientInit>
  readonly #peers = new Map<string, PeerState>()
  readonly #count: CountCall
  #sweep: NodeJS.Timeout | undefined
  #stopped = false

  constructor(components: CallComponents, init: CallClientInit) {
    this.serviceId = `client ${init.protocol}`
    this.#components = components
    this.#init = {
      maxInFlightPerPeer: 128,
      maxInFlightBytesPerPeer: 64 * 1024 * 1024,
      timeoutMs: 30_000,
      openTimeoutMs: 10_000,
      stallTimeoutMs: 30_000,
      idleTimeoutMs: 60_000,
      ...init,
    }
    this.#count = callMetrics(components.metrics, 'client', init.protocol)
  }

  async start(): Promise<void> {
    this.#stopped = false
  }

  /** Aborts every stream. Calls in flight fail with UNAVAILABLE. */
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

  /** Sends one request and returns its reply. For the errors see {@link CallClient}. */
  call(
    peerId: string,
    method: string,
    request: CallRequest = {},
    options: PeerCallOptions = {},
  ): Promise<Answer> {
    const attempt = () =>
      new Promise<Answer>((resolve, reject) => {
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

  /** The peers to which a stream is open. */
  peers(): string[] {
    return [...this.#peers].filter(([, peer]) => peer.link?.usable).map(([peerId]) => peerId)
  }

  /** Bytes received from the peer on the open stream; 0 without one. */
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
    const signal = AbortSignal.timeout(openTimeoutMs)
    let stream: Awaited<ReturnType<StreamOpener['openStream']>>
    try {
      stream = await this.#components.streams.openStream(peerId, protocol, { signal })
    } catch (error) {
      if (signal.aborted) {
        throw new DpsError('UNAVAILABLE', `peer ${peerId} did not answer in ${openTimeoutMs} ms`, {
          cause: error,
        })
      }
      const known = toDpsError(error)
      if (known.code !== 'INTERNAL' && known.code !== 'CANCELLED') throw known
      throw new DpsError('UNAVAILABLE', `peer ${peerId} cannot be reached: ${known.message}`, {
        cause: error,
      })
    }
    const link: PeerLink = new PeerLink(stream, {
      peer: peerId,
      bodyBytesMax: maxBodyBytes,
      onHeader: (header, bodyBytes) => this.#checkHeader(peer, header, bodyBytes),
      onFrame: (header, body, bytes) => this.#onFrame(peer, header, body, bytes),
      onEnd: () => void link.close(),
      onClosed: (error) => this.#onClosed(peerId, peer, link, error),
    })
    const events: EventTarget = stream
    events.addEventListener(BETTER_ROUTE_EVENT, () => {
      peer.outdated = link
      if (peer.inFlight === 0) this.#closeOutdated(peer)
    })
    if (this.#stopped) {
      link.abort(new DpsError('UNAVAILABLE', 'this node is stopping'))
    } else if (!link.closed) {
      peer.link = link
      this.#startSweep()
    }
    return link
  }

  /** @throws DpsError INVALID_ARGUMENT if the server broke the protocol */
  #checkHeader(peer: PeerState, header: CallHeader, bodyBytes: number): 'drop' | 'keep' | BodySink {
    if (header.kind === 'request' || header.kind === 'cancel') {
      throw new DpsError('INVALID_ARGUMENT', `a server sent a frame of kind ${header.kind}`)
    }
    if (header.callId >= peer.nextCallId) {
      throw new DpsError('INVALID_ARGUMENT', 'a reply to an unknown call')
    }
    const call = peer.calls.get(header.callId)
    // The call has been given up, and its reply crossed our cancel.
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
        'closed the stream of a peer that broke the protocol',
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

  #closeOutdated(peer: PeerState): void {
    void peer.outdated?.close()
    peer.outdated = undefined
  }

  /** First come, first served, so that small requests can't overtake a large one for ever. */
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

  /** One timer serves all streams, because stalls and idle streams need no precise timing. */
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
