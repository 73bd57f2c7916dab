/** Sends the state of the cluster to dashboards, and then whatever changes. */

import { isDeepStrictEqual } from 'node:util'
import { type AbortOptions, newestVersion, type Timers, type WallClock } from '../../base/index.js'
import {
  type Cluster,
  DEFAULT_POLICY,
  type ExtentGroup,
  type NodeRecord,
  type NodeReport,
  type SpaceUse,
  type WatchedDevice,
} from '../../metadata/index.js'
import { usableBytes } from '../../placement/index.js'
import { bytesPerHolder } from '../copies/health.js'
import { asMachines, diskIdOfMember, total } from '../copies/machines.js'
import type { CopyMember } from '../copies/members.js'
import type { ExtentOverview } from '../copies/overview.js'
import { disksOf } from '../copies/policies.js'
import type { CopiesService } from '../copies/service.js'
import type { Spares } from '../copies/spares.js'
import { alertsOf } from './alerts.js'
import { deviceAlerts } from './device-alerts.js'
import {
  type Alert,
  machineOf,
  type WatchedCluster,
  type WatchedDisk,
  type WatchedNode,
  type WatchedVault,
} from './watched-cluster.js'

export interface ClusterWatchComponents {
  cluster: Pick<Cluster, 'brief' | 'term' | 'leaderlessMs'> &
    Partial<Pick<Cluster, 'failure' | 'timeWarnings' | 'quorumLoss' | 'isSuperseded'>>
  records(): readonly NodeRecord[]
  copies: Pick<CopiesService, 'health' | 'members'>
  /** @default none */
  spares?: Pick<Spares, 'list' | 'count'>
  overview: Pick<ExtentOverview, 'index'>
  members(): ReadonlyMap<string, CopyMember>
  reportOf(peerId: string): NodeReport | undefined
  /** Clocks that are wrong, by peer id. */
  clocks(): ReadonlyMap<string, number>
  /** The number of damaged blocks that the last check of the history has found. */
  damagedBlocks(): number
  /** @default none */
  vaults?(): { vaults: WatchedVault[]; alerts: Alert[] }
  /** @default none */
  devices?(): readonly WatchedDevice[]
  /** Time until the nodes are full, if it is known. */
  fullInMs(freeBytes: number): number | undefined
  clock: WallClock
  timers: Pick<Timers, 'after'>
}

/** Only what has changed. */
export interface ClusterChanges {
  cluster?: WatchedCluster
  nodes: WatchedNode[]
  /** Peer ids of nodes that are no longer members. */
  removed: string[]
}

export interface NodeContact {
  peerId: string
  /** Multiaddrs without the peer id. */
  addrs: readonly string[]
  /** The MAC addresses of its network cards. */
  macs: readonly string[]
  seenMs: number
  /** Port of its API. 0 if it is not known. */
  apiPort: number
}

/** Nobody reads faster. Looking costs well under a millisecond. */
const LOOK_EVERY_MS = 1_000

/** Elections take less. */
const LEADERLESS_MS = 5_000

/** At rest, an overflow keeps twice this share of a node's room free. */
const TIGHT_SHARE = 0.05
/** With less than that, some files must move in this time. Otherwise the rest is kept local, or something hangs. */
const STUCK_MS = 10 * 60_000

export class ClusterWatch {
  readonly #components: ClusterWatchComponents
  readonly #peerId: string
  /** For the nodes with little room: since when the overflow has had this size. */
  #tight = new Map<string, { coldBytes: number; sinceMs: number }>()

  constructor(components: ClusterWatchComponents, { peerId }: { peerId: string }) {
    this.#components = components
    this.#peerId = peerId
  }

  /** Yields the whole state first, then only what has changed. Throws the signal's reason when the signal aborts. */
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

  cluster(): WatchedCluster {
    const { cluster, copies, overview, members, damagedBlocks, fullInMs } = this.#components
    const { id: clusterId, leader: leading } = cluster.brief()
    const leader = leading && (members().get(leading)?.machine ?? leading)
    const health = copies.health()
    const { index } = overview
    const { vaults = [], alerts: ofVaults } = this.#components.vaults?.() ?? {}
    const files = health &&
      index && {
        ...health,
        // Anybody may see the summary, so it has no names or numbers of vaults.
        ...(!health.unreadable &&
          vaults.some(({ coldBytes }) => coldBytes > 0) && {
            summary: `${health.summary}. Cold files depend on their vault`,
          }),
        ...(cluster.isSuperseded && { summary: 'Another machine has taken over the drive' }),
        sizeBytes: index.groups().reduce((total, { sizeBytes }) => total + sizeBytes, 0),
        usableBytes: usableBytes(disksOf(members()), index.policies.of(DEFAULT_POLICY)),
      }
    const nodes = this.nodes()
    const isLeaderless = cluster.leaderlessMs > LEADERLESS_MS
    const failure = cluster.failure && {
      peerId: this.#peerId,
      message: cluster.failure.message,
      hint: cluster.failure.hint ?? '',
    }
    const [doubt] = cluster.timeWarnings?.() ?? []
    const timeDoubt = doubt && { ...doubt, peerId: this.#peerId }
    const overflow = vaults.find(({ isOverflow }) => isOverflow)
    const alerts = alertsOf({
      overflow: overflow && { name: overflow.name, relieved: this.#relievedBy(overflow, nodes) },
      files,
      nodes,
      members: members().size,
      nowMs: this.#components.clock.now(),
      isLeaderless,
      quorumLoss: isLeaderless ? cluster.quorumLoss?.() : undefined,
      failure,
      timeDoubt,
      ofVaults,
      ofDevices: deviceAlerts(this.#components.devices?.() ?? [], newestVersion(nodes)),
      damagedBlocks: damagedBlocks(),
    })
    const freeBytes = nodes.reduce((total, { freeBytes = 0 }) => total + freeBytes, 0)
    const state = {
      files,
      alerts,
      vaults,
      spares: this.#components.spares?.list() ?? [],
      fullInMs: overflow?.takesOverflow ? undefined : fullInMs(freeBytes),
    }
    return { clusterId, peerId: this.#peerId, leader, term: cluster.term, ...state }
  }

  /** The peer ids of the nodes for which the overflow makes room. */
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
      if (!isTight || nowMs - sinceMs < STUCK_MS) relieved.add(peerId)
    }
    return relieved
  }

  /** All machines. */
  nodes(): WatchedNode[] {
    const members = this.members()
    const machines = new Map(members.map(({ peerId, machine = peerId }) => [peerId, machine]))
    return asMachines(members, (host, disks) => ({
      // During a conversion, the host still uses the same folders.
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

  /** Like {@link nodes}, but lists each disk member by itself. */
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

  /** How each node can be reached, and when it was last heard of. */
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
      const cancel = this.#components.timers.after(LOOK_EVERY_MS, end)
      signal?.addEventListener('abort', end)
    })
  }
}

/** Describes a disk member as a disk of its machine. While the whole machine is off, nothing is known against the disk. */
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

function spaceOf(members: readonly WatchedNode[]): SpaceUse {
  const spaces = members.flatMap(({ space }) => space ?? [])
  const sum = { ...spaces[0]! }
  for (const field of Object.keys(sum) as (keyof SpaceUse)[]) sum[field] = total(spaces, field)
  return sum
}

/** Returns for each node how many bytes it must still fetch, and which nodes have them. */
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
