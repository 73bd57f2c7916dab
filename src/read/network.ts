/**
 * The interface through which reads and writes reach other peers. Without a network (`offlineNetwork`), content
 * that is not stored here can't be found, and announcements wait for the next start of the node.
 */

import type { CID } from 'multiformats/cid'
import { type AbortOptions, DpsError } from '../base/index.js'
import type { Offer, OutagePolicy, StoreOptions, Unreadable, Unsynced } from '../exchange/index.js'
import type { CopyResult } from '../ingest/index.js'
import type { RequestIds } from '../observability/index.js'
import type { NewChunk } from '../store/index.js'

/** A chunk or manifest that is fetched. */
export interface BlockRef {
  cid: CID
  sizeBytes?: number | undefined
  /** An offset in the file at which this block is needed. Erasure coded files are searched from there. */
  offset?: number | undefined
  /** Connected peers that have it. */
  holders?: readonly string[]
  /** Gets the block if a peer outside of the cluster sends it. */
  offer?: Offer | undefined
  /** True if the caller has another source, so that an outage of the peers is not waited out. */
  hasFallback?: boolean
}

/** The peers that may have the chunks of one root, for one fetch. */
export interface ContentSession {
  /**
   * Fetches a chunk or manifest and verifies it.
   *
   * @param into receives the bytes. It must have exactly the right length
   * @param options its ids replace those of the session, which several requests may share
   * @throws NOT_FOUND if no peer has it, UNAVAILABLE if those that have it can't be reached
   */
  fetch(ref: BlockRef, into?: Uint8Array, options?: AbortOptions & RequestIds): Promise<Uint8Array>
  /** The file_id of the segment that should have a block. Undefined if that is not known. May fetch the file's index. */
  segmentWith?(ref: BlockRef, options: AbortOptions): Promise<Uint8Array | undefined>
  /** Ids of the peers that sent data. */
  peers(): string[]
  close(): void
}

export interface SessionOptions extends RequestIds {
  timeoutMs: number
  /** A peer that has the content. It is asked before any search. */
  from?: string
  /** Asks only members of the cluster. @default true for roots that the cluster keeps private */
  membersOnly?: boolean
  /** Uses only the other sources: vaults, and slices. @default false */
  skipsPeers?: boolean
  /** @default an outage is a stall like any other */
  outage?: OutagePolicy | undefined
}

/** Adds another source of blocks to a session. @param open opens the session with the peers */
export type SessionWrapper = (root: CID, open: () => ContentSession) => ContentSession

export const ONLY_PEERS: SessionWrapper = (_, open) => open()

/** Fetches, announces and copies contents between peers. See `SwarmNetwork` and {@link offlineNetwork}. */
export interface FilesNetwork {
  /** Opens a session for the blocks below `root`. The caller must close it. */
  openSession(root: CID, options: SessionOptions): ContentSession
  /** Begins to share the blocks of a fetch, unless `root` is private. The caller must close the offer. */
  openOffer?(root: CID): Promise<Offer | undefined>
  /** Announces now. Returns false when it took longer than `waitMs` or no peer was connected. */
  announce(roots: readonly CID[], waitMs: number, signal?: AbortSignal): Promise<boolean>
  /** Adds the CIDs to a persistent queue, which is announced in the background. */
  announceLater(cids: readonly CID[]): void
  /** Announces a content that was fetched completely, unless the cluster keeps it private. */
  announceCopy(cid: CID): Promise<void>
  /** Stops announcing these CIDs. */
  forget(cids: readonly CID[]): Promise<void>
  /** Asks `copies` other peers to fetch and keep `root`. */
  seed(root: CID, copies: number, options?: AbortOptions): Promise<CopyResult[]>
  /**
   * Returns for each content the connected members of the cluster that have its first block. Asks
   * nobody else.
   *
   * @param options.orSilent also returns the members that don't answer in time. @default false
   */
  membersWith(
    cids: readonly CID[],
    options?: AbortOptions & RequestIds & { orSilent?: boolean },
  ): Promise<string[][]>
  /**
   * Stores chunks on the disk of another member, which keeps them until the transaction `lease` has
   * ended. See `ChunkClient.store`.
   */
  store(
    peerId: string,
    lease: string,
    chunks: readonly NewChunk[],
    options?: StoreOptions,
  ): Promise<unknown>
  /** Resolves when the chunks of another member are on its disk. See `ChunkClient.sync`. */
  sync(peerId: string, unsynced: Unsynced, options?: AbortOptions & RequestIds): Promise<void>
  /** See `ChunkClient.isMakingRoom`. */
  isMakingRoom?(peerId: string): boolean
  /** See `ChunkClient.release`. */
  release?(peerId: string, lease: string, options?: AbortOptions): Promise<void>
  /** Says why the cluster can't read a content now. Undefined if it can. */
  whyUnreadable?(root: CID): Promise<Unreadable | undefined>
  /** Calls the listener when a member has connected. Returns a function that removes it. */
  onMember(listener: () => void): () => void
  /** Returns the peers that were found within `timeoutMs`. */
  providers(cid: CID, timeoutMs: number, options?: AbortOptions): Promise<CopyResult[]>
}

/**
 * The network of a command without a running node. It stores no announcements, because every
 * start of a node announces the pins.
 * Calls that need a peer throw UNAVAILABLE with the reason NODE_NOT_RUNNING.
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
    seed: offline,
    store: offline,
    sync: offline,
    membersWith: async (cids) => cids.map(() => []),
    onMember: () => () => {},
    providers: async () => [],
  }
}
