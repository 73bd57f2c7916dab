/** One chunk that a fetch session has to fetch. */

import type { CID } from 'multiformats/cid'
import type { Uint8ArrayList } from 'uint8arraylist'
import type { DpsError } from '../base/index.js'
import type { RequestIds } from '../observability/index.js'
import type { Offer } from './offers.js'
import type { RateSample, SessionPeer } from './session-peer.js'

export interface ChunkRef {
  cid: CID
  /** The size according to the manifest. Bytes of another length are wrong. */
  sizeBytes?: number
  /** Connected peers that have said that they have the chunk. Others are asked only if these fail. */
  holders?: readonly string[]
  /** Gets the chunk if a peer outside of the cluster sends it. With it, other fetchers may help. */
  offer?: Offer | undefined
  /** True if the caller has another source, so that an outage of the peers is not waited out. */
  hasFallback?: boolean
}

/** One request for the chunk to one peer. */
export interface Attempt {
  peer: SessionPeer
  controller: AbortController
  sample: RateSample
  /** Estimated duration of the request, calculated when it was sent. */
  expectedMs: number
  /** Whether this request was sent because another one was overdue. */
  hedge: boolean
  /** Whether the network writes the answer directly to the job's buffer. */
  direct: boolean
  /**
   * Whether the peer is a helper that a provider has named. The request then counts in no window, and
   * `sample.deliveredBefore` counts the bytes from all peers.
   */
  isReferred: boolean
}

/** The answer of a peer. `pieces` is undefined if the bytes are already in the job's buffer. */
export interface Received {
  peer: SessionPeer
  pieces: Uint8ArrayList | undefined
  sizeBytes: number
}

export interface JobInit {
  /** Position among all chunks requested in this session. */
  order: number
  cid: CID
  sizeBytes: number | undefined
  sizeMaxBytes: number
  holders: readonly SessionPeer[]
  /** The size with which the job counts in the windows of the peers. */
  countedBytes: number
  /** The caller's buffer for the bytes. Without one, the job makes its own. */
  into: Uint8Array | undefined
  offer: Offer | undefined
  hasFallback: boolean
  startedMs: number
  /** Of the request that needs the chunk. */
  ids: RequestIds
  settle(bytes: Uint8Array | undefined, reason: unknown): void
}

export class Job {
  readonly order: number
  readonly cid: CID
  readonly sizeBytes: number | undefined
  readonly sizeMaxBytes: number
  readonly holders: readonly SessionPeer[]
  readonly countedBytes: number
  readonly into: Uint8Array | undefined
  readonly offer: Offer | undefined
  readonly hasFallback: boolean
  readonly startedMs: number
  readonly ids: RequestIds
  readonly settle: JobInit['settle']
  readonly attempts = new Map<SessionPeer, Attempt>()
  /** Peers that answered that they can't provide the chunk. */
  readonly missingAt = new Set<SessionPeer>()
  /** Like `missingAt`, but never cleared for another round of requests. */
  readonly refusedBy = new Set<SessionPeer>()
  /** How often a provider has referred to a helper for this chunk. */
  referrals = 0
  /** When a temporary peer first said that its file has changed. */
  changedAtMs: number | undefined
  /** Answers that arrived while another one was being verified. */
  readonly spares: Received[] = []
  /** State of the search for providers of this single chunk. */
  lookup: 'none' | 'running' | 'done' = 'none'
  /** True while an answer is being hashed. */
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
    this.startedMs = init.startedMs
    this.ids = init.ids
    this.settle = init.settle
  }

  /** The known holders that may still send the chunk. */
  holdersLeft(): SessionPeer[] {
    return this.holders.filter((peer) => !peer.dropped && !this.missingAt.has(peer))
  }

  /** Whether an attempt may write to `into` at any moment. */
  get hasDirect(): boolean {
    for (const attempt of this.attempts.values()) if (attempt.direct) return true
    return false
  }
}
