/**
 * Fetches chunks from several providers in parallel and verifies each chunk against its CID.
 *
 * Each missing chunk is a job. Jobs are queued in the order they were requested, and each is
 * assigned to the provider that is expected to deliver it first. Every provider has a request
 * window that follows its measured speed, so fast providers get most of the work and a slow one
 * holds up only a few chunks. A provider may refer a job to a helper, which is another peer
 * fetching the same chunk.
 *
 * Providers are untrusted and can disappear at any time, so the session never relies on a response
 * arriving. A single periodic timer handles everything that depends on elapsed time: it hedges
 * overdue requests to a second peer, cancels requests to slow helpers, repeats the provider search,
 * and fails jobs that have timed out.
 *
 * Invariants:
 * - An unsettled job is queued, has requests in flight, or is being verified.
 * - At most one request at a time writes directly to a job's buffer, and none does after the job
 *   has settled.
 * - A digest is sent only to a peer that is entitled to it (see `SessionProofs`), or to a helper that
 *   has itself requested that digest from a provider.
 * - Only verified bytes are returned to the caller or offered to other peers.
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
import { SessionProofs } from './session-proofs.js'
import { type FindProviders, SessionProviders } from './session-providers.js'

export interface FetchSessionComponents {
  client: Pick<ChunkClient, 'find' | 'retrieve' | 'retrieveInto' | 'receivedBytes'>
  hashes: Pick<HashPool, 'digest'>
  reputation: Reputation
  /**
   * Enables sharing with peers outside the cluster. If omitted, no chunks are offered and providers
   * can't send referrals.
   */
  strangers?: Strangers
  log?: Log
}

/**
 * Identifies and connects to peers outside the cluster, which are the only peers that a fetch
 * shares chunks with.
 */
export interface Strangers {
  isStranger(peerId: string): boolean
  isConnected(peerId: string): boolean
  /** Stores the peer's multiaddrs so that it can be dialled by its id. */
  learn(peerId: string, addrs: readonly string[]): Promise<void>
}

/**
 * Controls how long a fetch waits for a provider that has already sent data and then becomes
 * unreachable, for example because a cable was unplugged.
 */
export interface OutagePolicy {
  /**
   * The timeout used instead of `stallTimeoutMs` while an unreachable provider may still have the
   * chunk.
   */
  timeoutMs: number
  /** Called once per outage, after it has lasted a few seconds. */
  onOutage(): void
}

/** The reason why the cluster expects a file to be unreadable. */
export interface Unreadable {
  /** The peer ids of the file's holders that are not responding. */
  away: readonly string[]
  error: DpsError
}

export interface FetchSessionInit extends RequestIds {
  /**
   * The root CID that all chunks belong to. Its providers are the first to be asked for each chunk.
   */
  root: CID
  findProviders: FindProviders
  /**
   * Checks whether the file is known to be unreadable. It is polled while no data arrives. If it
   * returns a reason and no other peer has the chunk, the fetch fails with that error after a short
   * delay. The fetch only waits for the full `stallTimeoutMs` if that is set above its default.
   * @default no reason
   */
  whyUnreadable?: () => Promise<Unreadable | undefined>
  /**
   * Describes how the node has searched for peers, if it is not connected to any. The text is used
   * as the hint of a timeout error.
   * @default nothing
   */
  whyNoPeers?: () => string | undefined
  /**
   * Idle timeout. A fetch fails if no peer sends any data for this long.
   * @default 30_000
   */
  stallTimeoutMs?: number
  /**
   * How long to wait for a provider that becomes unreachable during the fetch.
   * @default an outage is treated like any other stall
   */
  outage?: OutagePolicy | undefined
  /**
   * Timeout for a single request to a peer.
   * @default 120_000
   */
  requestTimeoutMs?: number
  /**
   * Minimum delay before a request is hedged. A request that takes three times its expected
   * duration, and at least this long, is also sent to another peer.
   * @default 150
   */
  hedgeMsMin?: number
  /**
   * The estimated size of the root block, in bytes. Small roots of concurrent sessions share their
   * requests, and an estimate that is too low costs only additional round trips.
   * @default it may be large
   */
  rootBytes?: number
}

const TICK_MS = 50
const STALL_TIMEOUT_MS = 30_000
/** Interval between calls to `whyUnreadable`. */
const WHY_EVERY_MS = 500
/**
 * How long, in milliseconds, to wait for a holder that is believed to be offline, in case it has
 * just come back online.
 */
const AWAY_WAIT_MS = 1_000
/**
 * How long, in milliseconds, to wait for a holder that is believed to be offline if a request to it
 * is already in flight.
 */
const AWAY_REQUEST_WAIT_MS = 3_000
const OUTAGE_NOTICE_MS = 5_000
/**
 * How long, in milliseconds, to wait for other peers to supply a chunk after the publisher reports
 * that its file has changed.
 */
const CHANGED_WAIT_MS = 2_000
/** How long the search for other providers continues after one was refused as too old. */
const REFUSED_WAIT_MS = 10_000
/**
 * Minimum chunk size, in bytes, for referrals. For smaller chunks, a referral would cost about as
 * much as it saves.
 */
const SHARED_BYTES_MIN = 32 * 1024
const HEDGE_FACTOR = 3
// The expected duration for a peer that has not been measured yet.
const UNKNOWN_EXPECTED_MS = 200
const HEDGES_MAX = 16
const SEARCH_BACKOFF_MS = 500
const SEARCH_BACKOFF_MS_MAX = 5_000
// The search is repeated at this interval, because new providers may appear during a long fetch.
const SEARCH_AGAIN_MS = 30_000
// A job waits for a busy peer rather than use an idle one that would be slower by more than this
// factor.
const SLOWER_FACTOR = 2

/**
 * Fetches the chunks of one root CID. `fetch` can be called concurrently for many chunks. They are
 * requested in call order and distributed across the providers according to their measured speed.
 *
 * A provider that fails is paused, and dropped if it keeps failing. A provider that sends corrupt
 * data or violates the protocol is dropped immediately and loses reputation. Its chunks are then
 * requested from other providers. `fetch` itself fails with
 * - NOT_FOUND if no provider that has the chunk was found in time;
 * - UNAVAILABLE if providers are known but sent nothing;
 * - DATA_LOSS with the reason SOURCE_CHANGED if a temporary publisher's file has changed;
 * - the last holder's NOT_FOUND or DATA_LOSS if `onlyHolders` is set, or DATA_LOSS if none of the
 *   holders is trusted;
 * - the error returned by `whyUnreadable`;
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
  readonly #proofs: SessionProofs
  readonly #closing = new AbortController()
  /** The jobs of all chunks that are still missing, in request order. */
  readonly #jobs = new Set<Job>()
  /** The jobs that are waiting to be assigned to a peer, in request order. */
  readonly #queue: Job[] = []
  readonly #used = new Set<string>()
  #nextOrder = 0
  #hedges = 0
  /**
   * The size, in bytes, assumed for a block of unknown size. It is set to the actual size of the
   * last block that was fetched this way, so that many manifests of small files fit in one request
   * window.
   */
  #guessedBytes: number
  #timer: NodeJS.Timeout | undefined
  #pumping = false
  #progressMs = 0
  #searchedMs = 0
  #searchBackoffMs = SEARCH_BACKOFF_MS
  #unreadable: Unreadable | undefined
  #askedWhyMs = 0
  #isInOutage = false
  /** The error of the last provider that was refused as too old. */
  #refusal: DpsError | undefined

  constructor(components: FetchSessionComponents, init: FetchSessionInit) {
    this.#components = components
    this.#init = {
      stallTimeoutMs: STALL_TIMEOUT_MS,
      requestTimeoutMs: 120_000,
      hedgeMsMin: 150,
      rootBytes: SIZE_GUESS_BYTES,
      whyUnreadable: async () => undefined,
      whyNoPeers: () => undefined,
      ...init,
    }
    this.#guessedBytes = Math.min(SIZE_GUESS_BYTES, this.#init.rootBytes)
    this.#log = (components.log ?? silentLog).child({
      component: 'exchange',
      ...idFieldsOf(init),
    })
    this.#helpers = new SessionHelpers((peerId) => components.strangers!.isConnected(peerId))
    const scope = { root: init.root, signal: this.#closing.signal }
    this.#proofs = new SessionProofs(components.client, scope)
    this.#providers = new SessionProviders(
      {
        reputation: components.reputation,
        findProviders: init.findProviders,
        onChange: () => this.#pump(),
        onRoot: (peer, root) => this.#onRoot(peer, root),
      },
      scope,
    )
  }

  /**
   * Fetches a chunk and returns its verified bytes. If `into` is given, the bytes are written to
   * the start of it and the result is a view of it. `into` must not be reused until the promise
   * settles.
   *
   * @throws INVALID_ARGUMENT if `into` is too small, CANCELLED after {@link close}, and the errors
   *   listed on the class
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
      const what = `a buffer of ${into.byteLength} bytes is too small for a chunk of ${sizeMaxBytes} bytes`
      return Promise.reject(new DpsError('INVALID_ARGUMENT', what))
    }
    return new Promise((resolve, reject) => {
      const onAbort = () => this.#fail(job, signal!.reason)
      const job = new Job({
        order: this.#nextOrder++,
        cid: ref.cid,
        sizeBytes: ref.sizeBytes,
        sizeMaxBytes,
        holders: this.#providers.addConnected(ref.holders ?? []),
        countedBytes: ref.sizeBytes ?? Math.min(this.#guessedBytes, sizeMaxBytes),
        into,
        offer: ref.offer,
        hasFallback: ref.hasFallback ?? false,
        onlyHolders: ref.onlyHolders ?? false,
        startedMs: performance.now(),
        ids: options.traceId === undefined ? this.#init : options,
        settle: (bytes, reason) => {
          signal?.removeEventListener('abort', onAbort)
          if (bytes !== undefined) resolve(bytes)
          else reject(reason)
        },
      })
      if (signal !== undefined) {
        // The chunks of a file often share one signal, which would otherwise trigger Node.js's
        // listener leak warning.
        setMaxListeners(0, signal)
        signal.addEventListener('abort', onAbort, { once: true })
      }
      this.#begin(job)
    })
  }

  /** Returns the ids of the peers that have sent verified chunks. */
  peers(): string[] {
    return [...this.#used]
  }

  /** Closes the session and cancels all fetches in progress. */
  close(): void {
    if (this.#closing.signal.aborted) return
    this.#closing.abort(closed())
    for (const job of [...this.#jobs]) this.#fail(job, closed())
    clearInterval(this.#timer)
  }

  #begin(job: Job): void {
    if (this.#jobs.size === 0) this.#progressMs = job.startedMs
    this.#jobs.add(job)
    // A reader that joins a shared session can't request any chunk before it has the root.
    if (job.cid.equals(this.#init.root)) this.#queue.unshift(job)
    else this.#queue.push(job)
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

  /** Assigns queued jobs, in order, to peers whose request window has capacity. */
  #pump(): void {
    if (this.#pumping || this.#closing.signal.aborted) return
    this.#pumping = true
    const { reputation } = this.#components
    const now = performance.now()
    for (let at = 0; at < this.#queue.length; ) {
      const job = this.#queue[at]!
      if (job.onlyHolders && !job.holders.some(({ peerId }) => reputation.trusted(peerId))) {
        // This removes the job from the queue.
        const what = `the holders of ${formatCid(job.cid)} have sent corrupt data`
        this.#fail(job, new DpsError('DATA_LOSS', what))
        continue
      }
      // The files of a folder are queued when the last block was its large manifest. With that
      // guess, the window would shrink to one of their tiny manifests per round trip.
      job.countedBytes = job.sizeBytes ?? Math.min(this.#guessedBytes, job.sizeMaxBytes)
      const peer = this.#choose(job, now)
      if (peer === undefined) {
        at++
        this.#lookUpIfMissing(job)
        // The remaining jobs would choose from the same peers, unless this chunk is available from
        // only some of them.
        if (job.missingAt.size + job.holders.length === 0) break
        continue
      }
      this.#queue.splice(at, 1)
      this.#attempt(job, peer, 'first', now)
    }
    this.#pumping = false
  }

  /**
   * Returns the fastest peer that can take the job now, or undefined if there is none or it is
   * better to wait for a much faster busy peer.
   */
  #choose(job: Job, nowMs: number): SessionPeer | undefined {
    let best: SessionPeer | undefined
    let bestMs = Number.POSITIVE_INFINITY
    let free: SessionPeer | undefined
    let freeMs = Number.POSITIVE_INFINITY
    const candidates = this.#candidates(job, nowMs)
    for (const peer of candidates) {
      if (job.attempts.has(peer)) continue
      // A provider of shared chunks may refer to other fetchers.
      peer.isOnlySource = candidates.length === 1 && !this.#isOffered(job, peer)
      const expected = peer.expectedMs(job.countedBytes)
      if (expected < bestMs || (expected === bestMs && peer.inFlight < best!.inFlight)) {
        best = peer
        bestMs = expected
      }
      if (!peer.fitsWindow(job.countedBytes)) continue
      if (expected < freeMs || (expected === freeMs && peer.inFlight < free!.inFlight)) {
        free = peer
        freeMs = expected
      }
    }
    return free !== undefined && (free === best || freeMs <= SLOWER_FACTOR * bestMs)
      ? free
      : undefined
  }

  /**
   * Returns the peers that can be asked for a chunk now. Known holders are preferred, then complete
   * providers, then other fetchers.
   */
  #candidates(job: Job, nowMs: number): SessionPeer[] {
    const holders = job.holdersLeft()
    const ready = (holders.length > 0 ? holders : [...this.#providers.all()]).filter(
      (peer) => !peer.dropped && !peer.isPaused(nowMs) && !job.missingAt.has(peer),
    )
    const complete = ready.filter(({ isPartial }) => !isPartial)
    return complete.length > 0 ? complete : ready
  }

  /** Searches for providers of the chunk itself if none of the root's providers has it. */
  #lookUpIfMissing(job: Job): void {
    if (this.#providers.mayFindMore || job.lookup !== 'none' || this.#hasCandidate(job)) return
    const pendingLookup = this.#providers.lookup(job.cid)
    if (pendingLookup === undefined) return
    job.lookup = 'running'
    void pendingLookup.then(() => {
      job.lookup = 'done'
      this.#pump()
    })
  }

  /**
   * Checks whether any remaining provider may have the chunk, including providers that are
   * currently paused or busy.
   */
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

  /**
   * Sends one request for a job's chunk.
   *
   * @returns the bytes, the byte count if they were written to the job's buffer, or the address of
   *   the helper that the peer referred to
   */
  async #request(job: Job, attempt: Attempt): Promise<Uint8ArrayList | number | PeerAddress> {
    const { client, strangers } = this.#components
    const { peer, controller, direct, hedge, isReferred, sample } = attempt
    const { peerId } = peer
    const { requestTimeoutMs: timeoutMs } = this.#init
    const { requestId, traceId } = job.ids
    const options = { signal: controller.signal, timeoutMs, requestId, traceId }
    if (!peer.knowsRoot && !isReferred) {
      const block = await this.#proofs.require(job, peer, options)
      if (block !== undefined) return block
    }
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

  /** Checks whether the chunk will be offered to other peers if this peer supplies it. */
  #isOffered(job: Job, { peerId }: SessionPeer): boolean {
    return job.offer !== undefined && this.#components.strangers?.isStranger(peerId) === true
  }

  /**
   * Checks whether the chunk will be offered to other peers and is large enough for referrals to be
   * worthwhile.
   */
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
      // The smoothed speed starts out far too low, because the first samples come from small
      // manifests.
      const bytesPerMs = Math.max(peer.bytesPerSecond / 1000, sizeBytes / (now - sample.sentMs))
      if (this.#isShared(job, peer)) this.#helpers.noteProviderSpeed(bytesPerMs)
    }
    this.#helpers.receivedBytes += sizeBytes
    this.#progressMs = now
    this.#isInOutage = false
    this.#received(job, received)
  }

  /**
   * Handles a referral by requesting the chunk from the helper. If the helper can't be used, the
   * job is queued for a provider again.
   */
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

  /** Handles a root block that a provider included in its response to the provider search. */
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
    // A second response has to wait until the first one has been verified.
    if (job.verifying) job.spares.push(received)
    else void this.#verify(job, received)
  }

  /**
   * Concatenates the received buffers into `into`, or into a new buffer if another request may
   * still write to `into`.
   */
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
        // Hashing failed locally, which is not the peer's fault.
        return this.#fail(job, error)
      } finally {
        job.verifying = false
      }
      // The job was abandoned during hashing. Its buffer may already hold another chunk, so a
      // mismatch proves nothing about the peer.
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
    } else if (error.reason === 'PROGRAM_TOO_OLD') {
      this.#refusal = error
      peer.answered()
      this.#providers.drop(peer)
    } else {
      switch (error.code) {
        case 'NOT_FOUND':
        case 'DATA_LOSS':
        case 'RESOURCE_EXHAUSTED':
        case 'INVALID_ARGUMENT':
          // This is a valid response: the peer can't provide this chunk.
          peer.answered()
          job.missingAt.add(peer)
          job.refusedBy.add(peer)
          if (error.code === 'NOT_FOUND' && this.#isOffered(job, peer)) peer.isPartial = true
          if (job.onlyHolders && isLoss(error) && !this.#mayHolderSend(job)) this.#fail(job, error)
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

  /**
   * Checks whether a known holder may still send the chunk. An unreachable one counts, because it
   * may reconnect before the stall timeout, and the rest of the stripe may not be enough.
   */
  #mayHolderSend({ holders, missingAt }: Job): boolean {
    const { reputation } = this.#components
    return holders.some((peer) => !missingAt.has(peer) && reputation.trusted(peer.peerId))
  }

  #peerFailed(peer: SessionPeer, why: string): void {
    this.#components.reputation.failed(peer.peerId)
    if (peer.dropped) return
    if (!peer.failed(performance.now())) return
    this.#log.debug({ peer: peer.peerId, why }, 'stopped using a provider')
    this.#providers.drop(peer)
  }

  #drop(peer: SessionPeer, offence: Offence, why: string): void {
    this.#components.reputation.report(peer.peerId, offence)
    if (peer.dropped) return
    this.#log.warn({ peer: peer.peerId, why }, 'stopped using a provider')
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
      // Count a failure if another request overtook this one and the peer has delivered nothing
      // since it was sent.
      const silent = attempt.peer.deliveredAtMs <= attempt.sample.sentMs
      const isFirst = !attempt.hedge && !attempt.isReferred
      if (bytes !== undefined && isFirst && this.#overdue(attempt, now) && silent) {
        this.#peerFailed(attempt.peer, 'it did not respond')
      }
      attempt.controller.abort(new DpsError('CANCELLED', 'the request is no longer needed'))
    }
    if (this.#jobs.size === 0) {
      clearInterval(this.#timer)
      this.#timer = undefined
    }
    // No request writes to `into` any more, so bytes that were verified in another buffer can now
    // be copied there.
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

  /** Runs periodically to detect unresponsive peers, hedge slow requests and enforce timeouts. */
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

  /**
   * Checks whether the job should wait out an outage, because a provider that has already served
   * this fetch may still have the chunk.
   */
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

  /**
   * Reports an outage once the peers have stopped sending data. The outage lasts until the next
   * chunk arrives, and is reported only once.
   */
  #reportOutage(silentMs: number): void {
    if (this.#isInOutage || silentMs < OUTAGE_NOTICE_MS) return
    this.#isInOutage = [...this.#jobs].some((job) => this.#awaitsReturn(job))
    if (this.#isInOutage) this.#init.outage!.onOutage()
  }

  #failStalled(nowMs: number, silentMs: number): void {
    const { stallTimeoutMs, outage } = this.#init
    const refusal = this.#providers.usable === 0 ? this.#refusal : undefined
    if (refusal !== undefined && silentMs >= Math.min(REFUSED_WAIT_MS, stallTimeoutMs))
      for (const job of [...this.#jobs])
        if (job.holders.length === 0 && !this.#awaitsReturn(job)) this.#fail(job, refusal)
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
      // Any peer can claim that the file has changed, so keep waiting for a provider that has
      // served this fetch.
      if (this.#awaitsReturn(job)) continue
      const what = 'the publisher has changed or removed the file since it was published'
      const hint = 'ask them to publish it again, and use the new ticket'
      this.#fail(job, new DpsError('DATA_LOSS', what, { reason: 'SOURCE_CHANGED', hint }))
    }
  }

  /**
   * Fails the jobs that only offline holders could serve. The swarm is searched first, because
   * another peer may have cached the chunk.
   */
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
   * Returns the time at which the fetch last made progress. Bytes of an incomplete chunk count as
   * progress, which matters on slow connections. They count only while requests to the peer are in
   * flight, because they might just be "not found" responses.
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
      'a request is slow; also sending it to another provider',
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
        // Peers that did not have the chunk earlier may have it now.
        if (job.lookup === 'done') job.lookup = 'none'
        job.missingAt.clear()
      }
    }
    this.#search(nowMs)
  }
}

function isLoss({ code }: DpsError): boolean {
  return code === 'NOT_FOUND' || code === 'DATA_LOSS'
}

function closed(): DpsError {
  return new DpsError('CANCELLED', 'the fetch session is closed')
}
