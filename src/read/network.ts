/**
 * The interface through which reads and writes reach other peers. Without a network
 * (`offlineNetwork`), only locally stored data can be read, and announcements are deferred until
 * the node next starts.
 */

import type { CID } from 'multiformats/cid'
import { type AbortOptions, DpsError } from '../base/index.js'
import type { Offer, OutagePolicy, StoreOptions, Unreadable, Unsynced } from '../exchange/index.js'
import type { CopyResult } from '../ingest/index.js'
import type { RequestIds } from '../observability/index.js'
import type { NewChunk } from '../store/index.js'

/** Identifies a chunk or manifest to fetch. */
export interface BlockRef {
  cid: CID
  sizeBytes?: number | undefined
  /**
   * A file offset at which this block is needed. In erasure-coded files, the search for the block
   * starts there.
   */
  offset?: number | undefined
  /** Connected peers that are known to have the block. */
  holders?: readonly string[]
  /**
   * True if the caller can reconstruct the block. The fetch then fails as soon as all `holders`
   * have reported it missing or corrupt, instead of searching for other providers.
   */
  onlyHolders?: boolean
  /**
   * The offer through which the block is shared with other peers if it comes from outside the
   * cluster.
   */
  offer?: Offer | undefined
  /**
   * True if the caller has another source, in which case the fetch doesn't wait for unreachable
   * peers to come back.
   */
  hasFallback?: boolean
}

/** A session for fetching the blocks below one root from the peers that may have them. */
export interface ContentSession {
  /**
   * Fetches a chunk or manifest and verifies it.
   *
   * @param into an optional buffer for the bytes, which must have exactly the block's length
   * @param options its request ids override those of the session, because several requests may
   *   share a session
   * @throws NOT_FOUND if no peer has the block
   * @throws UNAVAILABLE if the peers that have it are unreachable
   */
  fetch(ref: BlockRef, into?: Uint8Array, options?: AbortOptions & RequestIds): Promise<Uint8Array>
  /**
   * Returns the file id of the segment that should contain a block, or undefined if that is
   * unknown. May fetch the file's index.
   */
  segmentWith?(ref: BlockRef, options: AbortOptions): Promise<Uint8Array | undefined>
  /** Returns the ids of the peers that have sent data. */
  peers(): string[]
  /**
   * Checks whether the fetched blocks are worth caching on this node.
   * @default true
   */
  isCacheable?(): Promise<boolean>
  /**
   * Checks whether the content comes from outside the cluster, and is therefore cached with the pins.
   * @default false
   */
  isForeign?(): Promise<boolean>
  close(): void
}

export interface SessionOptions extends RequestIds {
  timeoutMs: number
  /** A peer that is known to have the data. It is tried before searching for providers. */
  from?: string
  /**
   * Queries only members of the cluster.
   *
   * @default true for roots that the cluster keeps private
   */
  membersOnly?: boolean
  /**
   * Skips peers, and uses only vaults and erasure-coded slices.
   *
   * @default false
   */
  skipsPeers?: boolean
  /**
   * How to wait for peers that become unreachable during the fetch.
   *
   * @default an outage is treated like any other stall
   */
  outage?: OutagePolicy | undefined
  /** See `FetchSessionInit.hedgeMsMin`. */
  hedgeMsMin?: number
  /** See `FetchSessionInit.rootBytes`. */
  rootBytes?: number
}

/**
 * Wraps a session to add another source of blocks.
 *
 * @param open opens the underlying session with the peers
 */
export type SessionWrapper = (root: CID, open: () => ContentSession) => ContentSession

/** A session wrapper that adds no other source, so that blocks come only from peers. */
export const ONLY_PEERS: SessionWrapper = (_, open) => open()

/**
 * Fetches, announces and transfers files between peers. See `SwarmNetwork` and
 * {@link offlineNetwork}.
 */
export interface FilesNetwork {
  /** Opens a session for the blocks below `root`. The caller must close it. */
  openSession(root: CID, options: SessionOptions): ContentSession
  /**
   * Starts sharing the blocks of a fetch in progress, unless `root` is private. The caller must
   * close the offer.
   */
  openOffer?(root: CID): Promise<Offer | undefined>
  /** Records that `entry` is below `folder`, so that the peers of the folder's ticket are asked for it. */
  noteEntry?(folder: CID, entry: CID): void
  /**
   * Announces the roots immediately. Returns false if that took longer than `waitMs` or no peer was
   * connected.
   */
  announce(roots: readonly CID[], waitMs: number, signal?: AbortSignal): Promise<boolean>
  /** Adds the CIDs to a persistent queue, from which they are announced in the background. */
  announceLater(cids: readonly CID[]): void
  /** Announces a completely fetched file or folder, unless the cluster keeps it private. */
  announceCopy(cid: CID): Promise<void>
  /** Stops announcing these CIDs. */
  forget(cids: readonly CID[]): Promise<void>
  /**
   * Returns, for each CID, the connected cluster members that have its root block. Peers outside of
   * the cluster are never queried.
   *
   * @param options.orSilent also includes the members that don't respond in time. Defaults to false
   */
  membersWith(
    cids: readonly CID[],
    options?: AbortOptions & RequestIds & { orSilent?: boolean },
  ): Promise<string[][]>
  /**
   * Stores chunks on another member, which keeps them until the transaction `lease` ends. See
   * `ChunkClient.store`.
   */
  store(
    peerId: string,
    lease: string,
    chunks: readonly NewChunk[],
    options?: StoreOptions,
  ): Promise<unknown>
  /**
   * Resolves once the chunks sent to another member are durable on its disk. See
   * `ChunkClient.sync`.
   */
  sync(peerId: string, unsynced: Unsynced, options?: AbortOptions & RequestIds): Promise<void>
  /**
   * Checks whether chunks may be waiting for free space on a member's disk. See
   * `ChunkClient.isMakingRoom`.
   */
  isMakingRoom?(peerId: string): boolean
  /** Releases a lease on another member before its transaction ends. See `ChunkClient.release`. */
  release?(peerId: string, lease: string, options?: AbortOptions): Promise<void>
  /** Returns the reason why the cluster can't currently read a file, or undefined if it can. */
  whyUnreadable?(root: CID): Promise<Unreadable | undefined>
  /**
   * Registers a listener that is called whenever a member connects. Returns a function that removes
   * the listener.
   */
  onMember(listener: () => void): () => void
  /** Returns the providers of `cid` that were found within `timeoutMs`. */
  providers(cid: CID, timeoutMs: number, options?: AbortOptions): Promise<CopyResult[]>
}

/**
 * Returns the network for a command that runs without a node. It doesn't queue announcements,
 * because a node announces all pins whenever it starts. Calls that need a peer throw UNAVAILABLE
 * with the reason NODE_NOT_RUNNING.
 */
export function offlineNetwork(dataDir: string, wrapSession = ONLY_PEERS): FilesNetwork {
  const offline = async () => {
    throw new DpsError('UNAVAILABLE', `no node is running on ${dataDir}`, {
      reason: 'NODE_NOT_RUNNING',
      hint: 'start one with: dps-node',
    })
  }
  return {
    openSession: (root) =>
      wrapSession(root, () => ({ fetch: offline, peers: () => [], close: () => {} })),
    announce: async () => false,
    announceLater: () => {},
    announceCopy: async () => {},
    forget: async () => {},
    store: offline,
    sync: offline,
    membersWith: async (cids) => cids.map(() => []),
    onMember: () => () => {},
    providers: async () => [],
  }
}
