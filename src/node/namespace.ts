/**
 * Assembles the services of a node that belong to the namespace: those that read and write paths,
 * and those that store this node's share of the cluster's files.
 *
 * The two groups meet in `PlacementSync`. Writes, pins and the holder's fetches all record their
 * placements through this one instance, so it is the place that knows what the node must keep. The
 * durability plane never touches it directly, and uses the small interface in
 * {@link NamespaceParts} instead.
 *
 * Garbage collection relies on two barriers from that interface. `settled` waits until the local
 * placements match the state exactly, and times out because that can never be confirmed without a
 * quorum. `caughtUp` waits only for the changes committed before the call, so it also resolves on a
 * busy cluster.
 *
 * With `lazy`, which is used by commands that run without a node, the state is read only on demand
 * and the services that fetch from other nodes are not started. The helper functions at the end of
 * the file answer questions from the local replica and the members' reports, and never wait for a
 * quorum.
 */

import type { CID } from 'multiformats/cid'
import {
  type AbortOptions,
  type Clock,
  DpsError,
  type Part,
  systemTimers,
  type Table,
  withDeadline,
} from '../base/index.js'
import type { Digest, HashPool } from '../content/index.js'
import {
  Buckets,
  bucketLifecycle,
  ContentHasher,
  GarbageBudget,
  hashOf,
  Namespace,
  OpenFiles,
  PathLocks,
  Quotas,
} from '../drive/index.js'
import { FormerSlices, HolderFetch, KeptFolders, PlacementSync } from '../healing/index.js'
import type { Fact } from '../health/index.js'
import type { KnownFiles } from '../ingest/index.js'
import {
  type ChangeFeed,
  type Cluster,
  type ClusterMembers,
  contentOf,
  diskMembersOf,
  EXTENT_BYTES,
  failureDomainsOf,
  folderPolicyWorker,
  type Getter,
  type History,
  holdersOf,
  isPrivate,
  type MemberKeys,
  type Metadata,
  memberTitles,
  type NodeRecord,
  type NodeReports,
  namespaceJanitor,
  overflowVaultOf,
  pathsOf,
  type Restoring,
  UNKNOWN_SPACE,
} from '../metadata/index.js'
import type { Host } from '../network/index.js'
import type { Log, UserDelays } from '../observability/index.js'
import { ClusterPins, type FilesService } from '../publishing/index.js'
import { nodeIdOf } from '../raft/index.js'
import type { FilesNetwork } from '../read/index.js'
import { HistoryArchive, KeptBranches } from '../recovery/index.js'
import type { ChunkStore, ChunkStoreView, MetaDb, References } from '../store/index.js'
import { type ClusterNode, isTransactionClosed, Writes } from '../write/index.js'
import { tableOf } from './environment.js'
import type { MachineReporter } from './machine-report.js'

export interface NamespacePartsInit {
  metadata: Metadata
  cluster: Cluster
  /** Table that persists which folders are kept on this node. */
  keptTable: Table
  /**
   * Called with the number of bytes that this node has fetched for its share of the cluster's
   * files.
   */
  onStored?(bytes: number): void
  /** Clock that returns the cluster time. */
  clock: Clock
  feed: ChangeFeed
  history: History
  memberKeys: MemberKeys
  files: FilesService
  meta: MetaDb
  store: ChunkStore
  /** The view of `store` for the files that the cluster places on this node. */
  copies: ChunkStoreView
  /** The view of `store` for kept folders. */
  pinStore: ChunkStoreView
  references: References
  network: FilesNetwork
  known: KnownFiles
  hashes: HashPool
  peerId: string
  isConnected(peerId: string): boolean
  /** Returns the nodes of the cluster that may hold files, including this one. */
  nodes(): readonly ClusterNode[]
  /**
   * Returns the peer ids of the spares that should receive new files.
   * @default none
   */
  partTimeNodes?: () => readonly string[]
  /** See {@link drainedNodesOf}. */
  drainedNodes?: () => readonly string[]
  hasQuarantined?: () => boolean
  userDelays?: UserDelays
  log: Log
  /** If true, the cluster state is read only on demand. */
  lazy: boolean
}

export interface NamespaceParts {
  namespace: Namespace
  writes: Writes
  editing: OpenFiles
  pins: ClusterPins
  keptFolders: KeptFolders
  archive: HistoryArchive
  keptBranches: KeptBranches
  buckets: Buckets
  quotas: Quotas
  pathLocks: PathLocks
  parts: Part[]
  /**
   * Resolves once this node knows exactly which data the cluster has placed on it. Rejects if that
   * cannot be determined.
   */
  settled(options: AbortOptions): Promise<void>
  /**
   * Returns the subset of the given transactions, identified by their lease names, that have
   * finished. By the time it resolves, this node's placements include everything that they
   * committed.
   */
  endedTransactions(leases: readonly string[], options: AbortOptions): Promise<string[]>
  /** Resolves once everything committed before the call is reflected in this node's placements. */
  caughtUp(options: AbortOptions): Promise<void>
  /** Records that the given objects are missing chunks on this node, so that it fetches them. */
  noteIncomplete(cids: readonly CID[], options: AbortOptions): Promise<void>
  repairSlice: HolderFetch['repairSlice']
  isPending: HolderFetch['isPending']
  /** Reports the files that should be stored on this node but that no connected member can send. */
  facts(): Fact[]
  lostContents: HolderFetch['lostContents']
  irreparableChunks(): HolderFetch['irreparableChunks']
  onUnreplaced: HolderFetch['onUnreplaced']
  /**
   * Returns whether this node may still be restoring files after a rebuild, and whether it has run
   * out of space for them.
   */
  restoring(): Restoring
  /** Returns the paths that refer to the given CIDs, according to this node's replica. */
  pathsOf(cids: readonly CID[], options: AbortOptions): Promise<ReadonlyMap<string, string[]>>
}

/**
 * Timeout for `settled`, in milliseconds. It is needed because, without a quorum, the node can
 * never confirm that its cluster state is current.
 */
const SETTLE_TIMEOUT_MS = 20_000

/**
 * Creates the namespace services and the services that keep this node's share of the files, without
 * starting them.
 */
export function namespaceParts(init: NamespacePartsInit): NamespaceParts {
  const { metadata, cluster, clock, references, store, network, peerId, log, lazy } = init
  const { files, known, hashes, feed, history, memberKeys, nodes, userDelays, copies } = init
  const placementSync: PlacementSync = new PlacementSync(
    {
      metadata,
      references,
      store: copies,
      network,
      log,
      table: tableOf(init, 'placements'),
      importing: () => cluster.importing,
      reviewFormerStates: (options) => keptBranches.review(options),
    },
    { peerId, lazy },
  )
  const holderFetch = new HolderFetch(
    {
      metadata,
      references,
      store: copies,
      hashes,
      network,
      ...(userDelays && { userDelays }),
      log,
      placementSync,
      onStored: (bytes) => init.onStored?.(bytes),
    },
    { peerId },
  )
  const formerSlices = new FormerSlices(
    { metadata, references, store: copies, hashes, network, log, placementSync },
    { peerId },
  )
  const janitor = namespaceJanitor({
    metadata,
    clock,
    timers: systemTimers,
    log,
    table: tableOf(init, 'janitor'),
  })
  const folderPolicies = folderPolicyWorker({ metadata, clock, timers: systemTimers, log })
  const hasher = new ContentHasher({ meta: init.meta, files, hashes, metadata, log })
  const writes = new Writes({
    metadata,
    references,
    store: copies,
    network,
    files,
    nodes,
    partTimeNodes: init.partTimeNodes,
    drainedNodes: init.drainedNodes,
    hasQuarantined: init.hasQuarantined,
    peerId,
    log,
    placementSync,
  })
  const garbageBudget = new GarbageBudget(references.uncollected)
  const namespace = new Namespace({
    garbageBudget,
    clock,
    metadata,
    files,
    store,
    known,
    feed,
    history,
    hashes,
    peerId,
    writes,
    hasher,
    userDelays,
  })
  const keptBranches = new KeptBranches(
    {
      ...{ metadata, cluster, namespace, references, store, network, placementSync, log },
      memberKeys,
      isConnected: init.isConnected,
      isRestoring: () => formerSlices.isRestoring,
    },
    { peerId },
  )
  const editing = new OpenFiles({
    garbageBudget,
    metadata,
    clock,
    peerId,
    feed,
    log,
    store,
    references,
    files,
    hashes,
    writes,
    hasher,
    namespace,
  })
  const pathLocks = new PathLocks({ metadata, clock, peerId })
  const pins = new ClusterPins({ metadata, files, references, peerId, writes, placementSync })
  const keptFolders = new KeptFolders({
    metadata,
    feed,
    references,
    store: init.pinStore,
    hashes,
    network,
    log,
    table: init.keptTable,
  })
  const buckets = new Buckets({ metadata, namespace, files, peerId })
  const lifecycle = bucketLifecycle({
    metadata,
    buckets,
    clock,
    timers: systemTimers,
    log,
    table: tableOf(init, 'janitor'),
  })
  const settle = async (signal: AbortSignal) => {
    writes.endSharedTransaction()
    await editing.endSharedWrites()
    await metadata.read({ signal })
    await janitor.pruning.settled({ signal })
    await placementSync.settled({ signal })
  }
  const settled = async (options: AbortOptions) => {
    try {
      await withDeadline(SETTLE_TIMEOUT_MS, 'metadata', settle, options)
    } catch (cause) {
      options.signal?.throwIfAborted()
      if (cause instanceof DpsError && cause.code !== 'DEADLINE_EXCEEDED') throw cause
      const message =
        "the cluster is not responding, so this node can't determine which data to keep"
      throw new DpsError('UNAVAILABLE', message, { cause, hint: 'see: dps-node cluster status' })
    }
  }
  return {
    namespace,
    writes,
    editing,
    pins,
    keptFolders,
    keptBranches,
    archive: new HistoryArchive({
      history,
      memberKeys,
      cluster,
      metadata,
      files,
      references,
      peerId,
      placementSync,
    }),
    buckets,
    quotas: new Quotas(metadata),
    pathLocks,
    // A command that runs without a node has no peers to ask and no time for background work.
    parts: [
      placementSync,
      ...Object.values(janitor),
      folderPolicies,
      namespace,
      ...(lazy ? [] : [editing, pathLocks, holderFetch, formerSlices, keptFolders]),
      ...(lazy ? [] : [hasher, lifecycle, keptBranches]),
    ],
    settled,
    repairSlice: (cid, options) => holderFetch.repairSlice(cid, options),
    isPending: (cid, options) => holderFetch.isPending(cid, options),
    noteIncomplete: async (cids, options) => {
      const { appliedIndex } = await metadata.read({ ...options, stale: true })
      await placementSync.place(cids, undefined, appliedIndex, { isComplete: false })
      holderFetch.wake()
    },
    facts: () => holderFetch.facts({ isAlone: cluster.others().length === 0 }),
    lostContents: () => holderFetch.lostContents(),
    irreparableChunks: () => holderFetch.irreparableChunks,
    onUnreplaced: (listener) => holderFetch.onUnreplaced(listener),
    restoring: () => ({
      ...((placementSync.isComparing || formerSlices.isRestoring) && { isRestoring: true }),
      ...(formerSlices.lacksRoom && { lacksRoomToRestore: true }),
    }),
    endedTransactions: async (leases, options) => {
      const view = await metadata.read(options)
      const { clusterId } = metadata.status()
      // Evaluated before waiting, because the view keeps advancing, and whatever a transaction
      // commits during the wait may not be placed yet.
      const ended = leases.filter((lease) => isTransactionClosed(view, clusterId, lease))
      await placementSync.caughtUp(options)
      return ended
    },
    caughtUp: async (options) => {
      await metadata.read(options)
      await placementSync.caughtUp(options)
    },
    pathsOf: async (cids, options) =>
      pathsOf(await metadata.read({ ...options, stale: true }), cids, options),
  }
}

/**
 * Returns the other nodes that hold an object, with their addresses, according to this node's
 * replica.
 */
export async function otherHoldersOf(
  { metadata, cluster }: { metadata: Metadata; cluster: Cluster },
  self: string,
  cid: CID,
): Promise<{ peerId: string; addrs: string[] }[]> {
  // The replica may be briefly unavailable, but the object can still be found in the swarm.
  const view = await metadata.read({ stale: true }).catch(() => undefined)
  const holders = view === undefined ? [] : holdersOf(view, cid.bytes)
  return holders
    .filter((peerId) => peerId !== self)
    .map((peerId) => ({ peerId, addrs: [...cluster.addressesOf(nodeIdOf(peerId, 0))] }))
}

/** How long to wait for a quorum to confirm that the drive doesn't have an object. */
const PRIVACY_WAIT_MS = 3_000

/**
 * Checks whether the drive keeps an object private. Returns undefined if this node's replica doesn't
 * know the object, and no quorum confirms that the replica is up to date.
 */
export async function isPrivateHere(
  { metadata }: { metadata: Metadata },
  cid: CID,
): Promise<boolean | undefined> {
  const local = await metadata.read({ stale: true }).catch(() => undefined)
  if (local !== undefined && contentOf(local, cid.bytes) !== undefined) return isPrivate(local, cid)
  // The callback makes the read fail at once if the quorum is known to be lost.
  const onStale = () => {
    throw new DpsError('UNAVAILABLE', 'no quorum')
  }
  const view = await metadata.read({ onStale, timeoutMs: PRIVACY_WAIT_MS }).catch(() => undefined)
  return view && isPrivate(view, cid)
}

/**
 * Returns the hash of a composed file according to this node's replica, or undefined if it is not
 * known.
 */
export async function hashHere(
  { metadata }: { metadata: Metadata },
  cid: CID,
): Promise<Digest | undefined> {
  const view = await metadata.read({ stale: true }).catch(() => undefined)
  return view && hashOf(view, cid)
}

/**
 * Returns the peer ids of the spares that are online and have enough free space for a new extent.
 */
export function partTimeNodesOf({
  members,
  reports,
}: {
  members: Pick<ClusterMembers, 'records'>
  reports: Pick<NodeReports, 'of'>
}): string[] {
  return members.records.flatMap(({ peerId, kind, state, leaving, draining }) => {
    if (kind !== 'part-time' || state !== 'online' || leaving || draining) return []
    const { freeBytes = 0, diskTroubleMs } = reports.of(peerId) ?? {}
    return freeBytes >= EXTENT_BYTES && diskTroubleMs === undefined ? peerId : []
  })
}

/** Returns the names of the full-time machines and protected disks that are online and drained. */
export function drainedNodesOf(records: readonly NodeRecord[]): string[] {
  return records.flatMap(({ peerId, kind, state, leaving, draining }) => {
    if (!draining || leaving || kind !== 'full-time' || state !== 'online') return []
    // A host that is handing its files to its protected disks is not another place for a copy.
    if (diskMembersOf(records, peerId).some((disk) => !disk.draining)) return []
    return memberTitles(records, [peerId], { hidesPaths: true })
  })
}

/**
 * Returns the nodes that may hold files. A node counts as online if this node can currently send
 * data to it.
 */
export function nodesOf(
  {
    members,
    reports,
    state,
    machine,
  }: {
    members: Pick<ClusterMembers, 'records' | 'others'>
    reports: Pick<NodeReports, 'of'>
    state?(): Getter | undefined
    machine?: Pick<MachineReporter, 'protectedDisks'>
  },
  host: Pick<Host, 'isConnected'> | undefined,
  self: string,
): ClusterNode[] {
  const records = new Map(members.records.map((record) => [record.peerId, record]))
  const domains = failureDomainsOf(members.records)
  const known = state?.()
  const overflows = known !== undefined && overflowVaultOf(known) !== undefined
  return [self, ...members.others()].flatMap((peerId) => {
    const record = records.get(peerId)
    const zone = domains.get(peerId) ?? ''
    const report = reports.of(peerId)
    const { freeBytes, capacityBytes } = report ?? UNKNOWN_SPACE
    // With an overflow vault, a full node frees up space, so it remains a candidate.
    const streaming = overflows && {
      freeBytes: Math.max(1, freeBytes),
      roomBytes: report === undefined ? Infinity : report.usedBytes + freeBytes,
    }
    const isCounted = (record?.kind ?? 'full-time') === 'full-time' && !record?.draining
    const hasLosses = (reports.of(peerId)?.lost?.length ?? 0) > 0
    const [name = ''] = record?.name
      ? memberTitles(members.records, [peerId], { hidesPaths: true })
      : []
    const place = {
      peerId,
      name,
      zone,
      freeBytes,
      capacityBytes,
      isCounted,
      ...(record?.kind === 'witness' && { isWitness: true }),
      hasLosses,
      ...streaming,
    }
    if (peerId === self) return [{ ...place, isOnline: true }]
    // A leaving or draining node is excluded, because its files are moving to other nodes.
    if (record?.leaving || !isCounted) return []
    const isThere = (record?.state ?? 'online') === 'online' && host?.isConnected(peerId) === true
    const isOnline = isThere && reports.of(peerId)?.diskTroubleMs === undefined
    const isAwaited = record !== undefined && machine?.protectedDisks?.isAwaited(record)
    return [{ ...place, isOnline, ...(isAwaited && { isAwaited }) }]
  })
}
