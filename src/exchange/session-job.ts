/** The state of a single chunk download within a fetch session. */

import type { CID } from 'multiformats/cid'
import type { Uint8ArrayList } from 'uint8arraylist'
import type { DpsError } from '../base/index.js'
import type { RequestIds } from '../observability/index.js'
import type { Offer } from './offers.js'
import type { RateSample, SessionPeer } from './session-peer.js'

export interface ChunkRef {
  cid: CID
  /**
   * The chunk size according to the manifest. A response of any other length is treated as corrupt.
   */
  sizeBytes?: number
  /**
   * Connected peers that have reported having the chunk. Other peers are asked only if these fail.
   */
  holders?: readonly string[]
  /**
   * True if the caller can reconstruct the chunk. The fetch then fails as soon as all `holders`
   * have reported it missing or corrupt, instead of searching for other providers.
   */
  onlyHolders?: boolean
  /**
   * The offer to add the chunk to if it comes from a peer outside the cluster. Setting this also
   * allows referrals to other fetchers.
   */
  offer?: Offer | undefined
  /**
   * True if the caller has another source for the chunk, in which case the fetch does not wait for
   * unreachable peers to come back.
   */
  hasFallback?: boolean
}

/** A single request to one peer for a job's chunk. */
export interface Attempt {
  peer: SessionPeer
  controller: AbortController
  sample: RateSample
  /** Estimated duration of the request, calculated when it was sent. */
  expectedMs: number
  /** Whether this is a hedged request, sent because another request for the chunk was overdue. */
  hedge: boolean
  /** Whether the response is written directly to the job's buffer. */
  direct: boolean
  /**
   * Whether the request goes to a helper named in a provider's referral. These requests don't count
   * against any request window, and their `sample.deliveredBefore` includes the bytes from all
   * peers.
   */
  isReferred: boolean
}

/**
 * A peer's response to a chunk request. `pieces` is undefined if the bytes are already in the job's
 * buffer.
 */
export interface Received {
  peer: SessionPeer
  pieces: Uint8ArrayList | undefined
  sizeBytes: number
}

export interface JobInit {
  /** The job's sequence number among all chunks requested in this session. */
  order: number
  cid: CID
  sizeBytes: number | undefined
  sizeMaxBytes: number
  holders: readonly SessionPeer[]
  /** Number of bytes that the job counts against a peer's request window. */
  countedBytes: number
  /** The caller's destination buffer. If undefined, the job allocates its own. */
  into: Uint8Array | undefined
  offer: Offer | undefined
  hasFallback: boolean
  onlyHolders: boolean
  startedMs: number
  /** The request id and trace id of the operation that needs the chunk. */
  ids: RequestIds
  settle(bytes: Uint8Array | undefined, reason: unknown): void
}

/**
 * Tracks the download of one chunk: its in-flight requests, the peers that could not provide it,
 * and its verification state.
 */
export class Job {
  readonly order: number
  readonly cid: CID
  readonly sizeBytes: number | undefined
  readonly sizeMaxBytes: number
  readonly holders: readonly SessionPeer[]
  /** It may change only while no request is in flight. */
  countedBytes: number
  readonly into: Uint8Array | undefined
  readonly offer: Offer | undefined
  readonly hasFallback: boolean
  readonly onlyHolders: boolean
  readonly startedMs: number
  readonly ids: RequestIds
  readonly settle: JobInit['settle']
  readonly attempts = new Map<SessionPeer, Attempt>()
  /** Peers that have reported that they can't provide the chunk. */
  readonly missingAt = new Set<SessionPeer>()
  /**
   * All peers that have ever reported that they can't provide the chunk. Unlike `missingAt`, this
   * set is not cleared before a retry.
   */
  readonly refusedBy = new Set<SessionPeer>()
  /** Number of times that a provider has responded with a referral to a helper for this chunk. */
  referrals = 0
  /** The time at which a temporary publisher first reported that its source file had changed. */
  changedAtMs: number | undefined
  /** Responses that arrived while another response was being verified. */
  readonly spares: Received[] = []
  /** State of the provider search for this particular chunk. */
  lookup: 'none' | 'running' | 'done' = 'none'
  /** True while a response is being hashed. */
  verifying = false
  settled = false
  lastError: DpsError | undefined

  constructor(init: JobInit) {
    this.order = init.order
    this.cid = init.cid
    this.sizeBytes = init.sizeBytes
    this.sizeMaxBytes = init.sizeMaxBytes
    this.holders = init.holders
    this.countedBytes = init.countedBytes
    this.into = init.into
    this.offer = init.offer
    this.hasFallback = init.hasFallback
    this.onlyHolders = init.onlyHolders
    this.startedMs = init.startedMs
    this.ids = init.ids
    this.settle = init.settle
  }

  /**
   * Returns the known holders of the chunk that have not been dropped and have not reported it
   * missing.
   */
  holdersLeft(): SessionPeer[] {
    return this.holders.filter((peer) => !peer.dropped && !this.missingAt.has(peer))
  }

  /** Whether an in-flight request writes directly to `into`, and so may modify it at any time. */
  get hasDirect(): boolean {
    for (const attempt of this.attempts.values()) if (attempt.direct) return true
    return false
  }
}
