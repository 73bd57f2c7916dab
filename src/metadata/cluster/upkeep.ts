/**
 * Periodic tasks that run on every member. The first member creates the cluster record, each member
 * keeps its own addresses up to date in its node record, and a node that hasn't heard from a leader
 * asks the others whether it is still a member.
 */

import {
  type AbortOptions,
  PacedWorker,
  type Part,
  type Timers,
  WorkerPart,
} from '../../base/index.js'
import type { WorkerComponents } from '../../observability/index.js'
import { peerOf } from '../../raft/index.js'
import type { ClusterNetwork, MemberClient, MetadataClient } from '../client/index.js'
import { readCluster } from '../members/index.js'
import type { Replica } from '../replica/index.js'
import { programLevel, WRITABLE_LEVEL } from '../state-machine/index.js'
import type { LevelRaiser } from './level-raiser.js'
import type { ClusterMembership } from './membership.js'

export interface UpkeepComponents extends WorkerComponents {
  membership: ClusterMembership
  metadata: Pick<MetadataClient, 'execute'>
  network: ClusterNetwork | undefined
  client: MemberClient | undefined
  levels: Pick<LevelRaiser, 'level' | 'raise'>
  /** Resumes an import that a join left unfinished. */
  resume(options: AbortOptions): Promise<void>
  /** Moves this node to the cluster that has superseded its own. */
  rejoin(options: AbortOptions): Promise<unknown>
  /**
   * Returns true while a join, leave or recovery is in progress and has control of the membership.
   */
  isMoving(): boolean
  timers: Timers
}

export interface UpkeepInit {
  peerId: string
  name: string
  currentName?(): string
  zone: string
  /** The mode configured in this node's settings. */
  mode: string
  /**
   * True if this process is a single CLI command rather than a running node. Its settings may then
   * differ from the node's.
   */
  lazy: boolean
}

/** Interval between routine checks, which detect changes to this machine's addresses and name. */
const POLL_MS = 30_000
/** Interval at which a member checks whether all members have been updated. */
const LEVEL_MS = 5_000
/** Delay before the next check while there is no leader, or after a failure. */
const RETRY_MS = 2_000
/**
 * How long this node goes without a leader before it asks the other members whether it was removed.
 * It is longer than an election takes.
 */
const LEADERLESS_MS = 10_000
const COMMAND_TIMEOUT_MS = 10_000

/**
 * Background task that keeps this node's record current, detects that the node was removed or
 * superseded, and raises the feature level.
 */
export class ClusterUpkeep extends WorkerPart implements Part {
  readonly serviceId = 'cluster-upkeep'
  readonly #components: UpkeepComponents
  readonly #init: UpkeepInit
  protected readonly worker: PacedWorker
  /** Monotonic time at which this node last asked the others whether it was removed. */
  #askedMs = Number.NEGATIVE_INFINITY
  #rejoinedMs = Number.NEGATIVE_INFINITY
  #leftBehindAskedMs = Number.NEGATIVE_INFINITY
  /**
   * The last replica whose log listed this node as a member. It is tracked because a new log that
   * replaces a corrupt one doesn't list the node yet, which must not be mistaken for a removal.
   */
  #wasIn: Replica | undefined
  /** The addresses that have already been passed to the network, keyed by peer id. */
  readonly #learnt = new Map<string, string>()

  constructor(components: UpkeepComponents, init: UpkeepInit) {
    super()
    this.#components = components
    this.#init = init
    this.worker = new PacedWorker(components, (signal) => this.#runTasks(signal), {
      name: 'member-upkeep',
      retryMinMs: RETRY_MS,
      onError: (err) =>
        components.log.debug({ err }, 'a periodic membership task failed; retrying'),
    })
  }

  /** Triggers the upkeep tasks without waiting for them to finish. */
  wake(): void {
    this.worker.wake()
  }

  /** Runs the upkeep tasks now and resolves when they have finished. */
  runNow(options: AbortOptions = {}): Promise<void> {
    this.wake()
    return this.worker.settled(options)
  }

  async #runTasks(signal: AbortSignal): Promise<number> {
    await this.#runOnce(signal)
    const { membership } = this.#components
    const status = membership.status()
    if (status?.leader === undefined) return RETRY_MS
    if (this.#shouldRaiseLevel()) return LEVEL_MS
    return this.#silentMembers().length > 0 ? LEADERLESS_MS : POLL_MS
  }

  async #runOnce(signal: AbortSignal): Promise<void> {
    const { membership, isMoving, resume } = this.#components
    await this.#shareAddresses()
    const status = membership.status()
    // A node that has fenced itself keeps its replica open even after a removal, because its files
    // must stay readable.
    if (status === undefined || isMoving()) return
    if (status.diverged) return await this.#followRecovery(signal)
    if (await this.#checkRemoved(signal)) return
    if (status.leader === undefined) return
    if (await this.#checkSuperseded(this.#silentMembers(), signal)) return
    const isNew = status.role === 'leader' && (await this.#createCluster(signal))
    if (isNew || this.#shouldRaiseLevel()) await this.#components.levels.raise({ signal })
    await this.#describe(signal)
    await this.#reportMacs(signal)
    if (status.role === 'leader') await this.#setMode(signal)
    if (membership.current.pendingImport !== undefined) await resume({ signal })
    if (status.role === 'leader') this.#checkLeftBehind(signal)
  }

  /** Lets a spare follow its drive to the cluster that a recovery has created. */
  async #followRecovery(signal: AbortSignal): Promise<void> {
    const { membership, clock, rejoin, log } = this.#components
    const { nodeId, supersededAt } = membership.current
    const isSpare = membership.members.recordOf(nodeId)?.kind === 'part-time'
    if (!isSpare || supersededAt === undefined) return
    if (clock.monotonicMs() - this.#rejoinedMs < POLL_MS) return
    this.#rejoinedMs = clock.monotonicMs()
    await rejoin({ signal }).catch((err) => log.debug({ err }, 'could not rejoin the drive yet'))
  }

  /**
   * Asks the machines that a recovery has left behind whether they have recovered the drive too. It
   * runs in the background, because most of them never respond.
   */
  #checkLeftBehind(signal: AbortSignal): void {
    const { membership, network, clock, log } = this.#components
    if (clock.monotonicMs() - this.#leftBehindAskedMs < POLL_MS) return
    this.#leftBehindAskedMs = clock.monotonicMs()
    const machines = membership.members.records.filter(
      ({ state, leaving, machine }) => state === 'removed' && !leaving && machine === undefined,
    )
    const check = async () => {
      for (const { peerId, addrs } of machines) await network?.learn(peerId, addrs)
      const peerIds = machines.map(({ peerId }) => peerId)
      await this.#checkSuperseded(peerIds, signal)
    }
    check().catch((err) => log.debug({ err }, 'could not ask the former members'))
  }

  /**
   * Creates the cluster record if it doesn't exist yet. Until it exists, only the cluster's first
   * member can be the leader.
   *
   * @returns whether it has created the record
   */
  async #createCluster(signal: AbortSignal): Promise<boolean> {
    const { membership, metadata } = this.#components
    const { current, replica } = membership
    if (replica === undefined || readCluster(replica.machine) !== undefined) return false
    const { clusterId, mode, nodeId } = current
    const member = { peerId: peerOf(nodeId), incarnation: incarnationOf(nodeId) }
    await metadata.execute(
      { type: 'foundCluster', clusterId, mode, ...member, ...this.#description() },
      { signal, timeoutMs: COMMAND_TIMEOUT_MS },
    )
    return true
  }

  /**
   * Checks whether this member should try to raise the feature level. While the drive is read-only,
   * every member does, so that each can report which machines it waits for. Otherwise only a
   * running leader does, because merely listing a drive with a newer program must not lock out the
   * version that normally serves it.
   */
  #shouldRaiseLevel(): boolean {
    const { membership, levels } = this.#components
    if (levels.level < WRITABLE_LEVEL) return true
    const isLeader = membership.status()?.role === 'leader'
    return isLeader && !this.#init.lazy && levels.level < programLevel()
  }

  /**
   * Updates the cluster's mode if the setting has changed. Only a single-node cluster takes its
   * mode from the settings.
   */
  async #setMode(signal: AbortSignal): Promise<void> {
    const { membership, metadata } = this.#components
    const { mode, lazy } = this.#init
    const { configuration, records } = membership.members
    const machine = membership.replica?.machine
    const cluster = machine === undefined ? undefined : readCluster(machine)
    const others = records.filter(({ state }) => state !== 'removed').length - 1
    if (lazy || cluster === undefined || cluster.mode === mode) return
    if (others > 0 || configuration.voters.length + configuration.learners.length > 1) return
    await metadata.execute(
      { type: 'setClusterMode', mode },
      { signal, timeoutMs: COMMAND_TIMEOUT_MS },
    )
  }

  /** Updates this node's record if its name, zone or addresses have changed. */
  async #describe(signal: AbortSignal): Promise<void> {
    const { membership, metadata } = this.#components
    const { nodeId } = membership.current
    const record = membership.members.recordOf(nodeId)
    if (record === undefined || record.leaving || record.state === 'removed') return
    const own = this.#description()
    const { addrs } = own
    const name = record.isNameSet ? record.name : own.name
    const zone = record.isZoneSet ? record.zone : own.zone
    const same =
      record.addrs.length === addrs.length && addrs.every((a) => record.addrs.includes(a))
    // A CLI command that runs without a node has no addresses, and must not change the record.
    if (addrs.length === 0 || (same && record.name === name && record.zone === zone)) return
    const member = { peerId: record.peerId, incarnation: record.incarnation }
    await metadata.execute(
      { type: 'describeNode', ...member, name, zone, addrs },
      { signal, timeoutMs: COMMAND_TIMEOUT_MS },
    )
  }

  /** Updates the MAC addresses in this node's record, which other members use to wake it up. */
  async #reportMacs(signal: AbortSignal): Promise<void> {
    const { membership, metadata, network } = this.#components
    const record = membership.members.recordOf(membership.current.nodeId)
    const macs = network?.macs?.() ?? []
    if (record === undefined || record.leaving || record.state === 'removed') return
    if (macs.length === 0 || macs.join() === record.macs.join()) return
    const { peerId, incarnation } = record
    const options = { signal, timeoutMs: COMMAND_TIMEOUT_MS }
    await metadata.execute({ type: 'setNodeMacs', peerId, incarnation, macs }, options)
  }

  #description(): { name: string; zone: string; addrs: readonly string[] } {
    const { name, currentName, zone } = this.#init
    return { name: currentName?.() ?? name, zone, addrs: this.#components.network?.addrs() ?? [] }
  }

  /**
   * Passes the addresses of all members to the network, so that it can connect to them without the
   * DHT.
   */
  async #shareAddresses(): Promise<void> {
    const { membership, network } = this.#components
    if (network === undefined) return
    for (const { nodeId, addrs } of membership.members.addresses()) {
      const peerId = peerOf(nodeId)
      const text = addrs.join(' ')
      if (peerId === this.#init.peerId || addrs.length === 0) continue
      if (this.#learnt.get(peerId) === text) continue
      await network.learn(peerId, addrs)
      this.#learnt.set(peerId, text)
    }
  }

  /**
   * Checks whether this node was removed from the cluster or superseded, and records it if so.
   *
   * @returns true if this node was removed or fenced
   */
  async #checkRemoved(signal: AbortSignal): Promise<boolean> {
    const { membership, clock } = this.#components
    const status = membership.status()
    if (status === undefined) return true
    const { current } = membership
    const { nodeId } = current
    const { voters, learners } = status.configuration
    if (voters.includes(nodeId) || learners.includes(nodeId)) {
      this.#wasIn = membership.replica
    } else if (this.#wasIn === membership.replica) {
      // This node's own log contains the removal, and committed entries are final.
      await membership.setRemoved(current)
      return true
    }
    const nowMs = clock.monotonicMs()
    if (membership.leaderlessMs < LEADERLESS_MS) return false
    if (nowMs - this.#askedMs < LEADERLESS_MS) return false
    this.#askedMs = nowMs
    return await this.#askWhetherRemoved(signal)
  }

  /**
   * Asks the given peers whether they have recovered the cluster without this
   * node, and fences this node if so. A node that has a leader would otherwise continue to accept
   * changes that the new cluster never receives.
   *
   * @returns true if this node is now fenced
   */
  async #checkSuperseded(peerIds: readonly string[], signal: AbortSignal): Promise<boolean> {
    const { membership, client } = this.#components
    const { current } = membership
    const answers = await Promise.all(
      peerIds.map((peerId) =>
        client?.standing(peerId, membership.standingQuery(), { signal }).catch(() => undefined),
      ),
    )
    signal.throwIfAborted()
    const indexes = answers.flatMap((answer) => answer?.supersededAt ?? [])
    if (indexes.length > 0) await membership.setSuperseded(current, Math.max(...indexes))
    return indexes.length > 0
  }

  /**
   * Returns the peer ids of the members that the leader is not hearing from. It also uses the
   * replication progress, because the records are out of date right after startup.
   */
  #silentMembers(): string[] {
    const { membership } = this.#components
    const status = membership.status()
    return membership.members.known().flatMap(({ nodeId }) => {
      const isUnheard = status?.role === 'leader' && !status.members.get(nodeId)?.match
      const isSilent = isUnheard || membership.members.recordOf(nodeId)?.state !== 'online'
      return isSilent ? peerOf(nodeId) : []
    })
  }

  async #askWhetherRemoved(signal: AbortSignal): Promise<boolean> {
    const { membership, client, log } = this.#components
    if (client === undefined) return false
    const { current } = membership
    const { nodeId } = current
    for (const peerId of membership.members.others()) {
      const standing = await client
        .standing(peerId, membership.standingQuery(), { signal })
        .catch((err) =>
          log.debug({ peer: peerId, err }, 'could not ask whether this node is still a member'),
        )
      signal.throwIfAborted()
      if (!standing) continue
      if (standing.supersededAt !== undefined) {
        await membership.setSuperseded(current, standing.supersededAt)
        return true
      }
      if (!standing.member) {
        await membership.setRemoved(current)
        return true
      }
      // The list includes members that joined while this node was offline. Without it, this node
      // would ignore their messages.
      membership.members.setLearnedMembers(
        standing.members.filter((member) => member.nodeId !== nodeId),
      )
    }
    return false
  }
}

function incarnationOf(nodeId: string): number {
  return Number(nodeId.slice(nodeId.lastIndexOf(':') + 1))
}
