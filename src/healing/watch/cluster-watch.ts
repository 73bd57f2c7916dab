/** Streams the state of the cluster to dashboards: first in full, then as incremental changes. */

import { isDeepStrictEqual } from 'node:util'
import type { AbortOptions, Clock, Timers } from '../../base/index.js'
import {
  type Fact,
  MOVE_STUCK_MS,
  OFFLOAD_STUCK_MS,
  type Problem,
  REPAIR_STUCK_MS,
} from '../../health/index.js'
import {
  type Cluster,
  DEFAULT_POLICY,
  type ExtentGroup,
  type NodeRecord,
  type NodeReport,
  type SpaceUse,
} from '../../metadata/index.js'
import { type BacklogInput, bytesAwaitingSpace, drainObstacle, leftOn } from '../copies/backlog.js'
import { bytesPerHolder, mapSummaries } from '../copies/health.js'
import { asMachines, diskIdOfMember, total } from '../copies/machines.js'
import type { CopyMember } from '../copies/members.js'
import type { ExtentOverview } from '../copies/overview.js'
import { freeSpaceUnder } from '../copies/policies.js'
import type { CopiesService } from '../copies/service.js'
import type { Spares } from '../copies/spares.js'
import { StallTimer } from '../copies/stall-timer.js'
import { driveFacts } from './drive-facts.js'
import {
  machineOf,
  type WatchedCluster,
  type WatchedDisk,
  type WatchedNode,
  type WatchedVault,
} from './watched-cluster.js'

export interface ClusterWatchComponents {
  cluster: Pick<Cluster, 'brief' | 'term'> & Partial<Pick<Cluster, 'isElecting' | 'isSuperseded'>>
  records(): readonly NodeRecord[]
  copies: Pick<CopiesService, 'health' | 'members'>
  /**
   * Provides the status of the spares.
   * @default none
   */
  spares?: Pick<Spares, 'list' | 'count'>
  overview: Pick<ExtentOverview, 'index'>
  members(): ReadonlyMap<string, CopyMember>
  reportOf(peerId: string): NodeReport | undefined
  /**
   * Returns the clock offset, in milliseconds, of each member whose clock is wrong, keyed by peer
   * id.
   */
  clocks(): ReadonlyMap<string, number>
  problems(): Problem[]
  /** Checks whether too few members have free space for new files. */
  isFull(): boolean
  /**
   * Returns the status of the vaults.
   * @default none
   */
  vaults?(): WatchedVault[]
  /** Estimates the time until the nodes are full. Returns undefined if there is no estimate. */
  fullInMs(freeBytes: number): number | undefined
  clock: Pick<Clock, 'now' | 'monotonicMs'>
  timers: Pick<Timers, 'after'>
}

/** An incremental update, which contains only the parts of the cluster state that have changed. */
export interface ClusterChanges {
  cluster?: WatchedCluster
  nodes: WatchedNode[]
  /** Peer ids of nodes that are no longer members. */
  removed: string[]
}

export interface NodeContact {
  peerId: string
  /** The node's multiaddrs, without the peer id. */
  addrs: readonly string[]
  /** MAC addresses of the node's network interfaces. */
  macs: readonly string[]
  seenMs: number
  /** Port of the node's API, or 0 if it is unknown. */
  apiPort: number
}

/**
 * Interval at which the cluster state is polled for changes. This is frequent enough for a
 * dashboard, and a poll takes well under a millisecond.
 */
const POLL_MS = 1_000

/**
 * Fraction of free space below which a node counts as low on space. In steady state, an overflow
 * vault keeps twice this fraction free.
 */
const TIGHT_SHARE = 0.05

/** Assembles the state of the cluster and its nodes for dashboards and the list of problems. */
export class ClusterWatch {
  readonly #components: ClusterWatchComponents
  readonly #peerId: string
  /**
   * For each node that is low on space, the size of the cold files in the overflow vault and the
   * time since which that size has been unchanged.
   */
  #tight = new Map<string, { coldBytes: number; sinceMs: number }>()
  readonly #repair: StallTimer
  readonly #move: StallTimer
  /** The timers of the machines that are being drained, by peer id. */
  #drains = new Map<string, StallTimer>()

  constructor(components: ClusterWatchComponents, { peerId }: { peerId: string }) {
    this.#components = components
    this.#peerId = peerId
    this.#repair = new StallTimer(components.clock)
    this.#move = new StallTimer(components.clock)
  }

  /**
   * Yields the full state first, and then only what has changed. Throws the signal's reason when
   * the signal is aborted.
   */
  async *watch({ signal }: AbortOptions = {}): AsyncGenerator<ClusterChanges> {
    let known: WatchedCluster | undefined
    let knownNodes = new Map<string, WatchedNode>()
    while (true) {
      signal?.throwIfAborted()
      void this.#components.spares?.count()
      const cluster = this.cluster()
      const nodes = new Map(this.nodes().map((node) => [node.peerId, node]))
      const changes: ClusterChanges = {
        ...(!isDeepStrictEqual(cluster, known) && { cluster }),
        nodes: [...nodes.values()].filter(
          (node) => !isDeepStrictEqual(node, knownNodes.get(node.peerId)),
        ),
        removed: [...knownNodes.keys()].filter((peerId) => !nodes.has(peerId)),
      }
      known = cluster
      knownNodes = nodes
      if (changes.cluster || changes.nodes.length > 0 || changes.removed.length > 0) yield changes
      await this.#pause(signal)
    }
  }

  /** Returns the current cluster-wide state: the leader, file health, problems, vaults and spares. */
  cluster(): WatchedCluster {
    const { cluster, copies, overview, members, problems, fullInMs } = this.#components
    const { id: clusterId, leader: leading } = cluster.brief()
    const leader = leading && (members().get(leading)?.machine ?? leading)
    const health = copies.health()
    const { index } = overview
    const vaults = this.#components.vaults?.() ?? []
    const files = health &&
      index && {
        ...health,
        // The summary is visible to everyone, so it reveals neither the names nor the number of
        // vaults.
        ...(!health.unreadable &&
          vaults.some(({ coldBytes }) => coldBytes > 0) &&
          mapSummaries(
            health,
            (text) => `${text}. Files in cold storage depend on the backup that holds them`,
          )),
        ...(cluster.isSuperseded &&
          mapSummaries(health, () => 'Another machine has taken over the drive')),
        sizeBytes: index.groups().reduce((total, { sizeBytes }) => total + sizeBytes, 0),
        usableBytes: freeSpaceUnder(DEFAULT_POLICY, {
          groups: index.groups(),
          members: members(),
          policyOf: index.policies.of,
        }),
      }
    const nodes = this.nodes()
    const overflow = vaults.find(({ isOverflow }) => isOverflow)
    const freeBytes = nodes.reduce((total, { freeBytes = 0 }) => total + freeBytes, 0)
    const state = {
      files,
      problems: problems(),
      vaults,
      spares: this.#components.spares?.list() ?? [],
      fullInMs: overflow?.takesOverflow ? undefined : fullInMs(freeBytes),
    }
    return { clusterId, peerId: this.#peerId, leader, term: cluster.term, ...state }
  }

  /**
   * Returns the facts about the drive's files and machines. Call it regularly, because it also
   * tracks whether repairs and offloading make progress.
   */
  facts(): Fact[] {
    const { cluster, copies, members, overview, vaults, isFull, clock } = this.#components
    const [files, nodes] = [copies.health(), this.nodes()]
    const overflow = vaults?.().find(({ isOverflow }) => isOverflow)
    const facts = driveFacts({
      files,
      nodes,
      members: members().size,
      nowMs: clock.now(),
      hasLeader: cluster.brief().leader !== undefined,
      isFull: isFull(),
      reclaimable: reclaimableOnHosts(this.members()),
      overflow: overflow && { name: overflow.name, relieved: this.#relievedBy(overflow, nodes) },
    })
    if (this.#repair.stalledMs(files?.leftBytes ?? 0) >= REPAIR_STUCK_MS)
      facts.push({ code: 'repair-stuck' })
    const { index } = overview
    const input = index && {
      groups: index.groups(),
      members: members(),
      policyOf: index.policies.of,
    }
    const leftBytes = input ? bytesAwaitingSpace(input) : 0
    if (this.#move.stalledMs(leftBytes) >= MOVE_STUCK_MS)
      facts.push({ code: 'no-space-to-move', leftBytes })
    if (input) facts.push(...this.#stalledDrains(input))
    if (cluster.isElecting) facts.push({ code: 'electing' })
    if (files === undefined) facts.push({ code: 'state-loading' })
    return facts
  }

  #stalledDrains(input: BacklogInput): Fact[] {
    const all = [...input.members.values()]
    const before = this.#drains
    this.#drains = new Map()
    return all.flatMap(({ peerId, name, machine = peerId }): Fact[] => {
      const own = all.filter((each) => (each.machine ?? each.peerId) === peerId)
      // A host that hands its files to its own disks is not drained as a machine.
      if (machine !== peerId || own.some(({ leaves }) => !leaves)) return []
      const peerIds = own.map((each) => each.peerId)
      const timer = before.get(peerId) ?? new StallTimer(this.#components.clock)
      this.#drains.set(peerId, timer)
      const { leftBytes } = leftOn(input.groups, peerIds)
      if (timer.stalledMs(leftBytes) < MOVE_STUCK_MS) return []
      const cause = drainObstacle(input, peerIds)
      return [{ code: 'drain-stalled', member: peerId, name: name || peerId, leftBytes, cause }]
    })
  }

  /**
   * Returns the peer ids of the nodes for which the overflow vault is working, meaning that the
   * node has enough free space or offloading is making progress.
   */
  #relievedBy(
    { takesOverflow, coldBytes }: WatchedVault,
    nodes: readonly WatchedNode[],
  ): Set<string> {
    const nowMs = this.#components.clock.now()
    const before = this.#tight
    this.#tight = new Map()
    const relieved = new Set<string>()
    for (const { peerId, usedBytes = 0, freeBytes = 0, space } of takesOverflow ? nodes : []) {
      const last = before.get(peerId)
      const sinceMs = last?.coldBytes === coldBytes ? Math.min(last.sinceMs, nowMs) : nowMs
      const isTight = freeBytes + (space?.cacheBytes ?? 0) < TIGHT_SHARE * (usedBytes + freeBytes)
      if (isTight) this.#tight.set(peerId, { coldBytes, sinceMs })
      if (!isTight || nowMs - sinceMs < OFFLOAD_STUCK_MS) relieved.add(peerId)
    }
    return relieved
  }

  /** Returns the state of every machine, with its disk members merged in as disks. */
  nodes(): WatchedNode[] {
    const members = this.members()
    const machines = new Map(members.map(({ peerId, machine = peerId }) => [peerId, machine]))
    return asMachines(members, (host, disks) => ({
      // During a conversion, the host still uses the same folders as its disk members, so they are
      // listed only once.
      disks: [
        ...host.disks.filter(({ path }) => disks.every(({ diskPath }) => diskPath !== path)),
        ...disks.map((member) => diskOf(member, host)),
      ],
      pendingBytes: total([host, ...disks], 'pendingBytes'),
      peerRate: total([host, ...disks], 'peerRate'),
      ...(host.space && { space: spaceOf([host, ...disks]) }),
    })).map((node) => ({
      ...node,
      links: node.links.filter(({ peerId }) => (machines.get(peerId) ?? peerId) === peerId),
      sources: [...new Set(node.sources.map((peerId) => machines.get(peerId) ?? peerId))],
    }))
  }

  /**
   * Returns the state of every member. Unlike {@link nodes}, it lists each disk member separately.
   */
  members(): WatchedNode[] {
    const { copies, records, members, reportOf, clocks, clock } = this.#components
    const since = new Map(records().map((each) => [each.peerId, each.stateSinceMs]))
    const wrong = clocks()
    const silent = [...members().values()].filter(({ answers, absence }) => !answers && !absence)
    const pending = pendingOf(this.#components.overview.index?.groups() ?? [])
    return copies.members().map((node) => ({
      ...node,
      pendingBytes: pending.get(node.peerId)?.bytes ?? 0,
      sources: [...(pending.get(node.peerId)?.sources ?? [])].sort(),
      ...machineOf(reportOf(node.peerId), clock.now()),
      ...(reportOf(node.peerId)?.diskTroubleMs !== undefined && { hasDiskTrouble: true }),
      ...(silent.some(({ peerId }) => peerId === node.peerId) && { isSilent: true }),
      stateSinceMs: since.get(node.peerId) ?? 0,
      clockAheadMs: wrong.get(node.peerId) ?? 0,
    }))
  }

  /** Returns the addresses of each node and the time when it was last seen. */
  contacts(): NodeContact[] {
    const { records, reportOf, clock } = this.#components
    const nowMs = clock.now()
    return records().map(({ peerId, addrs, macs, state, stateSinceMs }) => {
      const report = reportOf(peerId)
      const isHeard = state === 'online' && report !== undefined
      const seenMs = isHeard ? nowMs - report.ageMs : stateSinceMs
      return { peerId, addrs, macs, seenMs, apiPort: report?.machine?.apiPort ?? 0 }
    })
  }

  #pause(signal: AbortSignal | undefined): Promise<void> {
    return new Promise((resolve) => {
      const end = () => {
        cancel()
        signal?.removeEventListener('abort', end)
        resolve()
      }
      const cancel = this.#components.timers.after(POLL_MS, end)
      signal?.addEventListener('abort', end)
    })
  }
}

/**
 * Converts a disk member to an entry in its machine's list of disks. The disk is not reported as
 * missing if the whole machine is offline.
 */
function diskOf(member: WatchedNode, host: WatchedNode): WatchedDisk {
  const { peerId, diskPath = '', disks, isSilent, hasDiskTrouble, state } = member
  const unknown = { usedBytes: 0, freeBytes: 0, leftBytes: 0, capacityBytes: 0 }
  const disk = {
    ...unknown,
    state: 'ok' as const,
    ...disks[0],
    id: diskIdOfMember(peerId),
    path: diskPath,
  }
  if (isSilent && !host.isSilent) return { ...disk, ...unknown, state: 'missing' }
  if (hasDiskTrouble) return { ...disk, state: 'failing' }
  return state === 'draining' ? { ...disk, state: 'retiring' } : disk
}

/**
 * Returns the cache and garbage on the system disks that store only metadata, by disk id. Files pass
 * through such a disk, and fill it without staying.
 */
function reclaimableOnHosts(members: readonly WatchedNode[]): Map<string, number> {
  return new Map(
    members.flatMap(({ kind, disks: [disk], space }) =>
      kind === 'witness' && disk && space
        ? [[disk.id, Math.min(disk.usedBytes, space.cacheBytes + space.garbageBytes)] as const]
        : [],
    ),
  )
}

function spaceOf(members: readonly WatchedNode[]): SpaceUse {
  const spaces = members.flatMap(({ space }) => space ?? [])
  const sum = { ...spaces[0]! }
  for (const field of Object.keys(sum) as (keyof SpaceUse)[]) sum[field] = total(spaces, field)
  return sum
}

/** Returns, for each node, how many bytes it still has to fetch and which nodes can supply them. */
function pendingOf(groups: readonly ExtentGroup[]) {
  const found = new Map<string, { bytes: number; sources: Set<string> }>()
  for (const { holders, needed, sizeBytes } of groups) {
    const sources = holders.filter(({ state, isComplete }) => state !== 'pending' && isComplete)
    for (const { peerId, state } of holders) {
      if (state !== 'pending') continue
      const of = found.get(peerId) ?? { bytes: 0, sources: new Set() }
      of.bytes += bytesPerHolder({ sizeBytes, needed })
      for (const source of sources) of.sources.add(source.peerId)
      found.set(peerId, of)
    }
  }
  return found
}
