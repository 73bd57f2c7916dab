/**
 * Fetches chunks from several providers at once, and verifies each chunk.
 *
 * Each missing chunk is a job. Jobs wait in the order of their calls, and go to the provider that is expected to deliver
 * first, within a window that follows its measured speed. A provider may refer a job to a helper, which is another fetcher.
 * One timer notices what doesn't happen: it hedges overdue requests, reviews the helpers, searches again, and ends jobs that
 * time out.
 *
 * Invariants: a job is queued, has running attempts, or is being verified. At most one attempt writes to its buffer, and none
 * after the job has settled. Only verified bytes are returned or offered.
 */
import { setMaxListeners } from 'node:events'
import type { CID } from 'multiformats/cid'
import type { Uint8ArrayList } from 'uint8arraylist'
import { type AbortOptions, copyBytes, DpsError, toDpsError } from '../base/index.js'
import { compareDigests, digestOf, formatCid, type HashPool } from '../content/index.js'
import { PeerViolationError } from '../network/index.js'
import { idFieldsOf, type Log, type RequestIds, silentLog } from '../observability/index.js'
import type { ChunkClient } from './client.js'
import type { PeerAddress } from './codec.js'
import type { Offence, Reputation } from './reputation.js'
import { copyInto } from './server.js'
import { SessionHelpers } from './session-helpers.js'
import { type Attempt, type ChunkRef, Job, type Received } from './session-job.js'
import { type SessionPeer, SIZE_GUESS_BYTES, SIZE_MAX_BYTES } from './session-peer.js'
import { type FindProviders, SessionProviders } from './session-providers.js'

export interface FetchSessionComponents {
  client: Pick<ChunkClient, 'retrieve' | 'retrieveInto' | 'receivedBytes'>
  hashes: Pick<HashPool, 'digest'>
  reputation: Reputation
  /** Without it, nothing is offered, and no provider may refer to a helper. */
  strangers?: Strangers
  log?: Log
}

/** The peers outside of the cluster, which are the only ones with which a fetch is shared. */
export interface Strangers {
  isStranger(peerId: string): boolean
  isConnected(peerId: string): boolean
  /** Remembers multiaddrs, so that the peer can be dialled by its id. */
  learn(peerId: string, addrs: readonly string[]): Promise<void>
}

/** How a fetch outlasts the loss of a provider that has already served it, for example because a cable is out. */
export interface OutagePolicy {
  /** Replaces `stallTimeoutMs` while such a provider may still have the chunk. */
  timeoutMs: number
  /** Called once for each outage that has lasted a few seconds. */
  onOutage(): void
}

/** Why the cluster expects that a content can't be read. */
export interface Unreadable {
  /** Peer ids of its holders that don't answer. */
  away: readonly string[]
  error: DpsError
}

export interface FetchSessionInit extends RequestIds {
  /** The content to which all chunks belong. Its providers are asked for each chunk first. */
  root: CID
  findProviders: FindProviders
  /**
   * Called while nothing arrives. If it gives a reason, and no other peer has the chunk, the fetch fails with it after
   * a moment. Only a `stallTimeoutMs` above the default is waited for then. @default no reason
   */
  whyUnreadable?: () => Promise<Unreadable | undefined>
  /** Says how the node has looked for peers, if it has none. It becomes the hint of a timeout. @default nothing */
  whyNoPeers?: () => string | undefined
  /** A fetch fails if no peer sends a byte for this long. @default 30_000 */
  stallTimeoutMs?: number
  /** @default an outage is a stall like any other */
  outage?: OutagePolicy | undefined
  /** Deadline of one request to one peer. @default 120_000 */
  requestTimeoutMs?: number
  /**
   * A request is overdue after three times its expected duration, but not before this time. Another
   * peer is then asked too.
   * @default 150
   */
  hedgeMsMin?: number
}

const TICK_MS = 50
const STALL_TIMEOUT_MS = 30_000
/** Interval of the calls of `whyUnreadable`. */
const WHY_EVERY_MS = 500
/** A holder that is known to be away gets this long to connect, because it may have just started. */
const AWAY_WAIT_MS = 1_000
/** The same while a request to it is running. */
const AWAY_REQUEST_WAIT_MS = 3_000
const OUTAGE_NOTICE_MS = 5_000
/** If the publisher's file has changed, other peers get this long to send the chunk. */
const CHANGED_WAIT_MS = 2_000
/** For smaller chunks, a referral would cost about as much as it saves. */
const SHARED_BYTES_MIN = 32 * 1024
const HEDGE_FACTOR = 3
// The expected duration for a peer that has not been measured yet.
const UNKNOWN_EXPECTED_MS = 200
const HEDGES_MAX = 16
const SEARCH_BACKOFF_MS = 500
const SEARCH_BACKOFF_MS_MAX = 5_000
// During a long fetch, new providers may appear.
const SEARCH_AGAIN_MS = 30_000
// Waiting for a busy peer is better than asking one that would take more than this many times as
// long.
const SLOWER_FACTOR = 2

/**
 * One session fetches the chunks of one root. `fetch` may be called for many chunks at once. They
 * are requested in the order of the calls, and spread over the providers by their measured speed.
 *
 * A provider that fails is paused, then dropped. One that sends wrong bytes or breaks the protocol
 * is dropped at once, and its reputation suffers. Its chunks are requested from others. `fetch`
 * itself fails with
 * - NOT_FOUND if no provider that has the chunk was found in time;
 * - UNAVAILABLE if providers are known but sent nothing;
 * - DATA_LOSS with the reason SOURCE_CHANGED if the file of a temporary publisher has changed;
 * - the error of `whyUnreadable`;
 * - `signal.reason` when aborted.
 *
 * A failed fetch is not retried, and may leave unverified bytes in `into`.
 */
export class FetchSession {
  readonly #components: FetchSessionComponents
  readonly #init: Required<Omit<FetchSessionInit, keyof RequestIds | 'outage'>> & FetchSessionInit
  readonly #log: Log
  readonly #providers: SessionProviders
  readonly #helpers: SessionHelpers
  readonly #closing = new AbortController()
  /** Chunks that are still missing, in the order requested. */
  readonly #jobs = new Set<Job>()
  /** Jobs without a running request, in the order requested. */
  readonly #queue: Job[] = []
  readonly #used = new Set<string>()
  #nextOrder = 0
  #hedges = 0
  /** A block of unknown size counts like the last one, so that many manifests of small files fit into a window. */
  #guessedBytes = SIZE_GUESS_BYTES
  #timer: NodeJS.Timeout | undefined
  #pumping = false
  #progressMs = 0
  #searchedMs = 0
  #searchBackoffMs = SEARCH_BACKOFF_MS
  #unreadable: Unreadable | undefined
  #askedWhyMs = 0
  #isInOutage = false

  constructor(components: FetchSessionComponents, init: FetchSessionInit) {
    this.#components = components
    this.#init = {
      stallTimeoutMs: STALL_TIMEOUT_MS,
      requestTimeoutMs: 120_000,
      hedgeMsMin: 150,
      whyUnreadable: async () => undefined,
      whyNoPeers: () => undefined,
      ...init,
    }
    this.#log = (components.log ?? silentLog).child({
      component: 'exchange',
      ...idFieldsOf(init),
    })
    this.#helpers = new SessionHelpers((peerId) => components.strangers!.isConnected(peerId))
    this.#providers = new SessionProviders(
      {
        reputation: components.reputation,
        findProviders: init.findProviders,
        onChange: () => this.#pump(),
        onRoot: (peer, root) => this.#onRoot(peer, root),
      },
      { root: init.root, signal: this.#closing.signal },
    )
  }

  /**
   * Returns the verified bytes of a chunk. If `into` is given, they are written to its start, and
   * the returned array is a view on it. `into` must not be reused before this settles. If it is
   * shared memory, worker threads compute the hash.
   *
   * @throws INVALID_ARGUMENT if `into` is too small, CANCELLED after {@link close}, and the errors named above
   */
  fetch(
    ref: ChunkRef,
    into?: Uint8Array,
    options: AbortOptions & RequestIds = {},
  ): Promise<Uint8Array> {
    const { signal } = options
    if (signal?.aborted) return Promise.reject(signal.reason)
    if (this.#closing.signal.aborted) return Promise.reject(closed())
    const sizeMaxBytes = ref.sizeBytes ?? into?.byteLength ?? SIZE_MAX_BYTES
    if (into !== undefined && sizeMaxBytes > into.byteLength) {
      const what = `a buffer of ${into.byteLength} bytes is too small for a chunk of ${sizeMaxBytes}`
      return Promise.reject(new DpsError('INVALID_ARGUMENT', what))
    }
    return new Promise((resolve, reject) => {
      const onAbort = () => this.#fail(job, signal!.reason)
      const job = new Job({
        order: this.#nextOrder++,
        cid: ref.cid,
        sizeBytes: ref.sizeBytes,
        sizeMaxBytes,
        holders: this.#providers.named(ref.holders ?? []),
        countedBytes: ref.sizeBytes ?? Math.min(this.#guessedBytes, sizeMaxBytes),
        into,
        offer: ref.offer,
        hasFallback: ref.hasFallback ?? false,
        startedMs: performance.now(),
        ids: options.traceId === undefined ? this.#init : options,
        settle: (bytes, reason) => {
          signal?.removeEventListener('abort', onAbort)
          if (bytes !== undefined) resolve(bytes)
          else reject(reason)
        },
      })
      if (signal !== undefined) {
        // The chunks of a file often share one signal. Without this, Node.js warns about a leak.
        setMaxListeners(0, signal)
        signal.addEventListener('abort', onAbort, { once: true })
      }
      this.#begin(job)
    })
  }

  /** The ids of the peers that sent verified chunks. */
  peers(): string[] {
    return [...this.#used]
  }

  /** Cancels all running fetches. */
  close(): void {
    if (this.#closing.signal.aborted) return
    this.#closing.abort(closed())
    for (const job of [...this.#jobs]) this.#fail(job, closed())
    clearInterval(this.#timer)
  }

  #begin(job: Job): void {
    if (this.#jobs.size === 0) this.#progressMs = job.startedMs
    this.#jobs.add(job)
    this.#queue.push(job)
    if (this.#searchedMs === 0) this.#search(job.startedMs)
    if (this.#timer === undefined) {
      this.#timer = setInterval(() => this.#tick(), TICK_MS)
    }
    this.#pump()
  }

  #search(nowMs: number): void {
    this.#searchedMs = nowMs
    this.#providers.search()
  }

  /** Assigns waiting jobs to peers with a free window, in order. */
  #pump(): void {
    if (this.#pumping || this.#closing.signal.aborted) return
    this.#pumping = true
    const now = performance.now()
    for (let at = 0; at < this.#queue.length; ) {
      const job = this.#queue[at]!
      const peer = this.#choose(job, now)
      if (peer === undefined) {
        at++
        this.#lookUpIfMissing(job)
        // The other jobs have the same peers to choose from, unless only some have this chunk.
        if (job.missingAt.size + job.holders.length === 0) break
        continue
      }
      this.#queue.splice(at, 1)
      this.#attempt(job, peer, 'first', now)
    }
    this.#pumping = false
  }

  /** Returns the fastest free peer, or nothing if waiting for a much faster busy one is better. */
  #choose(job: Job, nowMs: number): SessionPeer | undefined {
    let best: SessionPeer | undefined
    let bestMs = Number.POSITIVE_INFINITY
    let free: SessionPeer | undefined
    let freeMs = Number.POSITIVE_INFINITY
    for (const peer of this.#candidates(job, nowMs)) {
      if (job.attempts.has(peer)) continue
      const expected = peer.expectedMs(job.countedBytes)
      if (expected < bestMs || (expected === bestMs && peer.inFlight < best!.inFlight)) {
        best = peer
        bestMs = expected
      }
      if (!peer.hasRoom(job.countedBytes)) continue
      if (expected < freeMs || (expected === freeMs && peer.inFlight < free!.inFlight)) {
        free = peer
        freeMs = expected
      }
    }
    return free !== undefined && (free === best || freeMs <= SLOWER_FACTOR * bestMs)
      ? free
      : undefined
  }

  /** Returns the peers that may be asked for a chunk now: its known holders, or else complete providers, or else other fetchers. */
  #candidates(job: Job, nowMs: number): SessionPeer[] {
    const holders = job.holdersLeft()
    const ready = (holders.length > 0 ? holders : [...this.#providers.all()]).filter(
      (peer) => !peer.dropped && !peer.isPaused(nowMs) && !job.missingAt.has(peer),
    )
    const complete = ready.filter(({ isPartial }) => !isPartial)
    return complete.length > 0 ? complete : ready
  }

  /** If none of the root's providers has the chunk, searches for providers of the chunk itself. */
  #lookUpIfMissing(job: Job): void {
    if (this.#providers.mayFindMore || job.lookup !== 'none' || this.#hasCandidate(job)) return
    const looking = this.#providers.lookup(job.cid)
    if (looking === undefined) return
    job.lookup = 'running'
    void looking.then(() => {
      job.lookup = 'done'
      this.#pump()
    })
  }

  /** Whether a provider is left that may have the chunk. It may be paused or busy now. */
  #hasCandidate(job: Job): boolean {
    for (const peer of this.#providers.all()) {
      if (this.#unreadable?.away.includes(peer.peerId)) continue
      if (!peer.dropped && !job.missingAt.has(peer)) return true
    }
    return false
  }

  #attempt(job: Job, peer: SessionPeer, kind: 'first' | 'hedge' | 'referred', nowMs: number): void {
    const [hedge, isReferred] = [kind === 'hedge', kind === 'referred']
    const controller = new AbortController()
    const expectedMs = peer.expectedMs(job.countedBytes) || UNKNOWN_EXPECTED_MS
    const sample = isReferred
      ? { sentMs: nowMs, deliveredBefore: this.#helpers.receivedBytes }
      : peer.began(job.countedBytes, nowMs)
    const direct = job.into !== undefined && !job.hasDirect
    const attempt: Attempt = { peer, controller, sample, expectedMs, hedge, direct, isReferred }
    job.attempts.set(peer, attempt)
    if (hedge) this.#hedges++
    const ended = () => {
      job.attempts.delete(peer)
      if (!isReferred) peer.ended(job.countedBytes)
      if (hedge) this.#hedges--
    }
    this.#request(job, attempt).then(
      (got) => {
        ended()
        if (typeof got === 'number')
          this.#delivered(job, attempt, { peer, pieces: undefined, sizeBytes: got })
        else if ('peerId' in got) this.#referred(job, peer, got)
        else this.#delivered(job, attempt, { peer, pieces: got, sizeBytes: got.byteLength })
        this.#pump()
      },
      (error) => {
        ended()
        if (!controller.signal.aborted) {
          if (isReferred) this.#helpers.noteFailure(peer.peerId, performance.now())
          this.#attemptFailed(job, peer, error)
        }
        this.#requeue(job)
        this.#pump()
      },
    )
  }

  /** @returns the bytes, or their number if they are in the job's buffer, or the helper that the peer refers to */
  async #request(job: Job, attempt: Attempt): Promise<Uint8ArrayList | number | PeerAddress> {
    const { client, strangers } = this.#components
    const { peer, controller, direct, hedge, isReferred, sample } = attempt
    const { peerId } = peer
    const { requestTimeoutMs: timeoutMs } = this.#init
    const { requestId, traceId } = job.ids
    const options = { signal: controller.signal, timeoutMs, requestId, traceId }
    if (!direct) {
      const expectedBytes = job.countedBytes
      return client.retrieve(peerId, job.cid, job.sizeMaxBytes, { ...options, expectedBytes })
    }
    if (isReferred && !strangers!.isConnected(peerId)) await strangers!.learn(peerId, peer.addrs)
    const mayBeReferred = !hedge && !isReferred && this.#isShared(job, peer)
    const terms = mayBeReferred ? this.#helpers.termsFor(job, sample.sentMs) : undefined
    const into = job.into!.subarray(0, job.sizeMaxBytes)
    return client.retrieveInto(peerId, job.cid, into, { ...options, terms, isReferred })
  }

  /** Whether the chunk is offered if it comes from this peer. */
  #isOffered(job: Job, { peerId }: SessionPeer): boolean {
    return job.offer !== undefined && this.#components.strangers?.isStranger(peerId) === true
  }

  /** Whether the chunk is also large enough for other fetchers to be referred to. */
  #isShared(job: Job, peer: SessionPeer): boolean {
    return job.countedBytes >= SHARED_BYTES_MIN && this.#isOffered(job, peer)
  }

  #delivered(job: Job, { sample, isReferred }: Attempt, received: Received): void {
    const { peer, sizeBytes } = received
    const now = performance.now()
    if (isReferred) peer.answered()
    else {
      peer.delivered(sizeBytes, sample, now)
      this.#components.reputation.delivered(peer.peerId, sizeBytes, peer.bytesPerSecond)
      // The smoothed speed begins with that of small manifests, which is far too low.
      const bytesPerMs = Math.max(peer.bytesPerSecond / 1000, sizeBytes / (now - sample.sentMs))
      if (this.#isShared(job, peer)) this.#helpers.noteProviderSpeed(bytesPerMs)
    }
    this.#helpers.receivedBytes += sizeBytes
    this.#progressMs = now
    this.#isInOutage = false
    this.#received(job, received)
  }

  /** Asks the helper that a provider has named. If it can't be used, the job waits for a provider again. */
  #referred(job: Job, provider: SessionPeer, address: PeerAddress): void {
    provider.answered()
    provider.hasServed = true
    provider.suspect = false
    job.referrals++
    if (job.settled || job.verifying || job.attempts.size > 0) return
    const { peerId } = address
    const now = performance.now()
    const isUsable =
      this.#components.strangers!.isStranger(peerId) && !this.#helpers.isAvoided(peerId)
    const helper = isUsable ? this.#providers.helper(address) : undefined
    if (helper !== undefined) this.#attempt(job, helper, 'referred', now)
    else {
      if (isUsable) this.#helpers.noteFailure(peerId, now)
      this.#requeue(job)
    }
  }

  /** A provider sent the content's first block when it was asked whether it has the content. */
  #onRoot(peer: SessionPeer, root: Uint8ArrayList): void {
    peer.answered()
    for (const job of this.#jobs) {
      if (!job.cid.equals(this.#init.root)) continue
      const queued = this.#queue.indexOf(job)
      if (queued !== -1) this.#queue.splice(queued, 1)
      this.#received(job, { peer, pieces: root, sizeBytes: root.byteLength })
      return
    }
  }

  #received(job: Job, received: Received): void {
    if (job.settled) return
    // A second answer waits until the first one is verified.
    if (job.verifying) job.spares.push(received)
    else void this.#verify(job, received)
  }

  /** Joins the bytes in `into`, or in a new buffer while another attempt may write to `into`. */
  #joinPieces(job: Job, { pieces, sizeBytes }: Received): Uint8Array {
    const { into } = job
    if (pieces === undefined) return into!.subarray(0, sizeBytes)
    const bytes =
      into === undefined
        ? new Uint8Array(sizeBytes)
        : job.hasDirect
          ? new Uint8Array(new SharedArrayBuffer(sizeBytes))
          : into.subarray(0, sizeBytes)
    copyInto(bytes, pieces)
    return bytes
  }

  async #verify(job: Job, received: Received): Promise<void> {
    const { peer } = received
    let matches = job.sizeBytes === undefined || received.sizeBytes === job.sizeBytes
    if (matches) {
      const bytes = this.#joinPieces(job, received)
      job.verifying = true
      try {
        const digest = await this.#components.hashes.digest(bytes)
        matches = compareDigests(digest, digestOf(job.cid)) === 0
      } catch (error) {
        // Our own hashing failed, which is not the peer's fault.
        return this.#fail(job, error)
      } finally {
        job.verifying = false
      }
      // The job was given up meanwhile. The buffer may be in use for another chunk, so a mismatch
      // proves nothing about the peer.
      if (job.settled) return
      if (matches) {
        this.#used.add(peer.peerId)
        peer.hasServed = true
        if (this.#isOffered(job, peer)) job.offer!.add(digestOf(job.cid), job.into && bytes)
        if (job.sizeBytes === undefined) this.#guessedBytes = bytes.length
        return this.#settle(job, bytes)
      }
    }
    this.#drop(peer, 'wrong-bytes', `it sent wrong bytes for ${formatCid(job.cid)}`)
    const spare = job.spares.shift()
    if (spare !== undefined) return this.#verify(job, spare)
    this.#requeue(job)
    this.#pump()
  }

  #attemptFailed(job: Job, peer: SessionPeer, thrown: unknown): void {
    const error = toDpsError(thrown)
    job.lastError = error
    if (error.reason === 'SOURCE_CHANGED') job.changedAtMs ??= performance.now()
    if (error instanceof PeerViolationError) {
      this.#drop(peer, 'violation', error.message)
    } else {
      switch (error.code) {
        case 'NOT_FOUND':
        case 'DATA_LOSS':
        case 'RESOURCE_EXHAUSTED':
        case 'INVALID_ARGUMENT':
          // The peer answered correctly that it can't provide this chunk.
          peer.answered()
          job.missingAt.add(peer)
          job.refusedBy.add(peer)
          if (error.code === 'NOT_FOUND' && this.#isOffered(job, peer)) peer.isPartial = true
          break
        case 'PERMISSION_DENIED':
        case 'UNAUTHENTICATED':
        case 'UNIMPLEMENTED':
          peer.answered()
          this.#providers.drop(peer)
          break
        default:
          this.#peerFailed(peer, error.message)
      }
    }
  }

  #peerFailed(peer: SessionPeer, why: string): void {
    this.#components.reputation.failed(peer.peerId)
    if (peer.dropped) return
    if (!peer.failed(performance.now())) return
    this.#log.debug({ peer: peer.peerId, why }, 'stopped asking a provider')
    this.#providers.drop(peer)
  }

  #drop(peer: SessionPeer, offence: Offence, why: string): void {
    this.#components.reputation.report(peer.peerId, offence)
    if (peer.dropped) return
    this.#log.warn({ peer: peer.peerId, why }, 'stopped asking a provider')
    this.#providers.drop(peer)
  }

  #requeue(job: Job): void {
    if (job.settled || job.verifying || job.attempts.size > 0 || this.#queue.includes(job)) return
    const behind = this.#queue.findIndex((each) => each.order > job.order)
    this.#queue.splice(behind === -1 ? this.#queue.length : behind, 0, job)
  }

  #settle(job: Job, bytes: Uint8Array | undefined, reason?: unknown): void {
    if (job.settled) return
    job.settled = true
    this.#jobs.delete(job)
    const queued = this.#queue.indexOf(job)
    if (queued !== -1) this.#queue.splice(queued, 1)
    const now = performance.now()
    for (const attempt of job.attempts.values()) {
      // The request was overtaken by another one, and the peer has delivered nothing since it was
      // sent.
      const silent = attempt.peer.deliveredAtMs <= attempt.sample.sentMs
      const isFirst = !attempt.hedge && !attempt.isReferred
      if (bytes !== undefined && isFirst && this.#overdue(attempt, now) && silent) {
        this.#peerFailed(attempt.peer, 'it did not answer')
      }
      attempt.controller.abort(new DpsError('CANCELLED', 'no longer needed'))
    }
    if (this.#jobs.size === 0) {
      clearInterval(this.#timer)
      this.#timer = undefined
    }
    // No attempt writes to `into` any more, so bytes that were verified in another buffer are
    // copied there.
    const { into } = job
    if (bytes === undefined || into === undefined || bytes.buffer === into.buffer) {
      job.settle(bytes, reason)
    } else {
      copyBytes(into, bytes)
      job.settle(into.subarray(0, bytes.byteLength), reason)
    }
  }

  #fail(job: Job, reason: unknown): void {
    this.#settle(job, undefined, reason)
  }

  #overdue(attempt: Attempt, nowMs: number): boolean {
    const limit = Math.max(this.#init.hedgeMsMin, HEDGE_FACTOR * attempt.expectedMs)
    return nowMs - attempt.sample.sentMs > limit
  }

  /** Runs regularly, to notice peers that don't answer. */
  #tick(): void {
    const now = performance.now()
    this.#providers.continueSearches()
    for (const job of this.#jobs) if (!job.verifying) this.#hedge(job, now)
    this.#reviewHelpers(now)
    const silentMs = now - this.#lastProgressMs(now)
    if (silentMs >= WHY_EVERY_MS) this.#failUnreadable(now, silentMs)
    else this.#unreadable = undefined
    this.#failChanged(now)
    this.#searchAgain(now)
    this.#reportOutage(silentMs)
    this.#failStalled(now, silentMs)
    this.#pump()
  }

  #reviewHelpers(nowMs: number): void {
    const running = [...this.#jobs].flatMap((job) =>
      [...job.attempts.values()].map((attempt) => ({ job, attempt })),
    )
    const requests = running.filter(({ attempt }) => attempt.isReferred)
    const isProviderBusy = running.length > requests.length
    const state = { requests, isProviderBusy, progressMs: this.#progressMs }
    for (const { attempt } of this.#helpers.review(state, nowMs))
      attempt.controller.abort(new DpsError('CANCELLED', 'the helper is too slow'))
  }

  /** Whether a provider that has served this fetch before may still have the chunk, and is worth waiting for. */
  #awaitsReturn(job: Job): boolean {
    if (this.#init.outage === undefined || job.hasFallback) return false
    const { reputation } = this.#components
    return [...this.#providers.all()].some(
      (peer) =>
        peer.hasServed &&
        !peer.isPartial &&
        !job.refusedBy.has(peer) &&
        reputation.trusted(peer.peerId),
    )
  }

  /** An outage begins when the peers fall silent, and ends only with a chunk. */
  #reportOutage(silentMs: number): void {
    if (this.#isInOutage || silentMs < OUTAGE_NOTICE_MS) return
    this.#isInOutage = [...this.#jobs].some((job) => this.#awaitsReturn(job))
    if (this.#isInOutage) this.#init.outage!.onOutage()
  }

  #failStalled(nowMs: number, silentMs: number): void {
    const { stallTimeoutMs, outage } = this.#init
    if (silentMs < stallTimeoutMs) return
    for (const job of [...this.#jobs]) {
      const timeoutMs = this.#awaitsReturn(job) ? outage!.timeoutMs : stallTimeoutMs
      if (Math.min(silentMs, nowMs - job.startedMs) < timeoutMs) continue
      const error = this.#providers.timeoutError(job, timeoutMs, this.#init.whyNoPeers())
      this.#fail(job, this.#unreadable?.error ?? error)
    }
  }

  #failChanged(nowMs: number): void {
    for (const job of this.#queue.filter(({ changedAtMs }) => changedAtMs !== undefined)) {
      if (nowMs - job.changedAtMs! < CHANGED_WAIT_MS || this.#hasCandidate(job)) continue
      // Any peer can make that claim.
      if (this.#awaitsReturn(job)) continue
      const what = 'the publisher has changed or removed the file since it was published'
      const hint = 'ask them to publish it again, and use the new ticket'
      this.#fail(job, new DpsError('DATA_LOSS', what, { reason: 'SOURCE_CHANGED', hint }))
    }
  }

  /** Fails the jobs that only absent holders could serve. Other peers are searched first, because they may have a cache. */
  #failUnreadable(nowMs: number, silentMs: number): void {
    if (nowMs - this.#askedWhyMs >= WHY_EVERY_MS) {
      this.#askedWhyMs = nowMs
      const note = (why?: Unreadable) => {
        this.#unreadable = why
      }
      this.#init.whyUnreadable().then(note, () => note())
    }
    if (this.#unreadable === undefined || this.#init.stallTimeoutMs > STALL_TIMEOUT_MS) return
    for (const job of [...this.#jobs]) {
      this.#lookUpIfMissing(job)
      if (job.verifying || job.lookup !== 'done' || this.#hasCandidate(job)) continue
      if (this.#awaitsReturn(job)) continue
      const waitMs = job.attempts.size > 0 ? AWAY_REQUEST_WAIT_MS : AWAY_WAIT_MS
      if (silentMs >= waitMs) this.#fail(job, this.#unreadable.error)
    }
  }

  /**
   * On slow connections, bytes of an incomplete chunk count as progress too. They count only while
   * requests to the peer run, because they may be answers that it has no such chunk.
   */
  #lastProgressMs(nowMs: number): number {
    const { client } = this.#components
    const asked = [...this.#providers.all()].filter(({ inFlight }) => inFlight > 0)
    const heardMs = asked.map((peer) => peer.heardAtMs(client.receivedBytes(peer.peerId), nowMs))
    return Math.max(this.#progressMs, ...heardMs)
  }

  #hedge(job: Job, nowMs: number): void {
    if (job.attempts.size === 0 || this.#hedges >= HEDGES_MAX) return
    for (const attempt of job.attempts.values()) {
      if (attempt.isReferred || !this.#overdue(attempt, nowMs)) return
    }
    for (const { peer, sample } of job.attempts.values()) {
      if (peer.deliveredAtMs <= sample.sentMs) peer.suspect = true
    }
    const other = this.#choose(job, nowMs)
    if (other === undefined) return
    this.#log.debug(
      { peer: other.peerId, cid: formatCid(job.cid) },
      'a request is slow, asking another provider too',
    )
    this.#attempt(job, other, 'hedge', nowMs)
  }

  #searchAgain(nowMs: number): void {
    const stuck = this.#queue.some((job) => job.lookup === 'done' && !this.#hasCandidate(job))
    const none = this.#providers.usable === 0
    if (this.#providers.mayFindMore) return
    const afterMs = stuck || none ? this.#searchBackoffMs : SEARCH_AGAIN_MS
    if (nowMs - this.#searchedMs < afterMs) return
    if (stuck || none) {
      this.#searchBackoffMs = Math.min(SEARCH_BACKOFF_MS_MAX, 2 * this.#searchBackoffMs)
      this.#providers.revive()
      for (const job of this.#queue) {
        // Peers that did not have the chunk then may have it now.
        if (job.lookup === 'done') job.lookup = 'none'
        job.missingAt.clear()
      }
    }
    this.#search(nowMs)
  }
}

function closed(): DpsError {
  return new DpsError('CANCELLED', 'the fetch session is closed')
}
