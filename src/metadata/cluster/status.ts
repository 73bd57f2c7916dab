/**
 * Builds the result of `cluster status`, and reports facts about the replica and the clocks.
 *
 * The status has to work when the cluster doesn't, so it never needs a quorum. It starts from the
 * local replica, probes all other members in parallel with a short timeout, and tolerates any probe
 * failing. The leader is the member that claims that role with the highest term, because a deposed
 * leader may not know yet that it was replaced. Member states normally come from the node records,
 * which the leader maintains. When there is no leader to update them, a member that doesn't respond
 * is shown as offline.
 */

import { type AbortOptions, DAY_MS, DpsError, toDpsError } from '../../base/index.js'
import type { Fact } from '../../health/index.js'
import { type NodeId, nodeIdOf, peerOf } from '../../raft/index.js'
import type { NodeRecord } from '../../wire/state/types.js'
import {
  explainNoQuorum,
  lostLogError,
  type MemberClient,
  type QuorumLoss,
  SUPERSEDED_HINT,
} from '../client/index.js'
import {
  type ClusterMember,
  type ClusterStatus,
  type MemberRole,
  memberTitle,
  type Probe,
  runsOnOneMachine,
} from '../members/index.js'
import { readFeatureLevel } from '../state-machine/index.js'
import type { ClockDeviation, TimeDoubt } from '../time/index.js'
import type { ClusterMembership } from './membership.js'
import { hasMajority } from './plan.js'

/**
 * Timeout for probing a member. It is short so that an unresponsive member can't delay the output
 * for long.
 */
const PROBE_TIMEOUT_MS = 1_000
/**
 * How long the cluster may be without a leader, in milliseconds, before this is reported as a
 * problem. It is longer than an election takes.
 */
export const LEADERLESS_MS = 5_000
/**
 * A disk is considered hung if a write has been pending for this long. No working disk is this
 * slow.
 */
const STALLED_MS = 30_000

/** Hint that explains how a node can rejoin after its history has diverged from the majority's. */
const DIVERGED_HINT =
  'choose which history to continue from; no file is lost either way: dps-node recover'

export interface StatusInput {
  membership: ClusterMembership
  peerId: string
  /** Value of this node's `node.mode` setting. */
  mode: string
  /**
   * This node's own probe response, as other members would receive it. Undefined if there is no
   * replica.
   */
  own: Probe | undefined
  /** Client for probing other members, or undefined if this node has no network. */
  client: MemberClient | undefined
}

/**
 * Probes the other members and returns the cluster's leader, members and facts. Succeeds even if
 * some members don't respond.
 */
export async function clusterStatus(
  { membership, peerId, mode, own, client }: StatusInput,
  options: AbortOptions = {},
): Promise<ClusterStatus> {
  const { current, members } = membership
  const { clusterId, nodeId, removed } = current
  const probes = new Map<string, Probe>()
  /** Members that rejected the probe because they don't know this node. */
  const strangers: string[] = []
  if (own !== undefined) probes.set(peerId, own)
  if (client !== undefined) {
    await Promise.all(
      members.others().map(async (other) => {
        const probe = await client
          .probe(other, clusterId, { ...options, timeoutMs: PROBE_TIMEOUT_MS })
          .catch((error) => {
            if (toDpsError(error).code === 'PERMISSION_DENIED') strangers.push(other)
            return undefined
          })
        if (probe !== undefined) probes.set(other, probe)
      }),
    )
    options.signal?.throwIfAborted()
  }
  // A node that has fenced itself follows no leader.
  const leaderId = own?.diverged ? undefined : leaderOf(own, probes)
  const led = leaderId === undefined ? undefined : probes.get(peerOf(leaderId))
  // Member states normally come from the leader. If there is no leader, or no network to ask it, a
  // member that doesn't respond is shown as offline.
  const isAway = (nodeId: NodeId) =>
    (leaderId === undefined || client === undefined) && !probes.has(peerOf(nodeId))
  const shown = shownMembers({ membership, probes, led, isAway })
  const facts = [
    ...(leaderId === undefined ? [] : separateOnes(membership, shown, probes, strangers)),
    ...(own?.diverged ? [] : silentOnes(shown)),
    ...(client === undefined ? [] : olderOnes(membership, shown, probes)),
  ]
  if (client === undefined && shown.length > 1) facts.push({ code: 'node-stopped' })
  return {
    clusterId,
    mode,
    peerId,
    nodeId,
    role: removed ? 'removed' : roleOf(membership, nodeId),
    leader: leaderId === undefined ? undefined : peerOf(leaderId),
    term: own?.term ?? 0,
    commitIndex: Math.max(own?.commitIndex ?? 0, led?.commitIndex ?? 0),
    appliedIndex: own?.appliedIndex ?? 0,
    members: shown,
    facts,
  }
}

/**
 * Determines the current leader from the probes. The claim with the highest term wins, because a
 * deposed leader may not know yet that it was replaced.
 */
function leaderOf(own: Probe | undefined, probes: ReadonlyMap<string, Probe>): NodeId | undefined {
  let best: Probe | undefined
  for (const probe of probes.values()) {
    if (probe.role === 'leader' && !probe.failed && probe.term > (best?.term ?? 0)) best = probe
  }
  if (best !== undefined && best.term >= (own?.term ?? 0)) return best.nodeId
  return own?.failed ? undefined : own?.leader
}

interface Shown {
  membership: ClusterMembership
  probes: ReadonlyMap<string, Probe>
  /** The leader's response to the probe. */
  led: Probe | undefined
  isAway(nodeId: NodeId): boolean
}

function shownMembers({ membership, probes, led, isAway }: Shown): ClusterMember[] {
  const { configuration, records } = membership.members
  const ids = [...configuration.voters, ...configuration.learners]
  const heard = new Map(led?.heard.map((each) => [each.nodeId, each]))
  const shown = ids.map((nodeId): ClusterMember => {
    const peerId = peerOf(nodeId)
    const record = membership.members.recordOf(nodeId)
    const probe = probes.get(peerId)
    const of = heard.get(nodeId)
    return {
      peerId,
      nodeId,
      name: record?.name ?? '',
      zone: record?.zone ?? '',
      addrs: membership.members.addressesOf(nodeId),
      role: roleOf(membership, nodeId),
      state: stateOf(record, isAway(nodeId)),
      wantedRole: record?.wantedRole ?? 'auto',
      ...(record?.machine !== undefined && { machine: record.machine, diskPath: record.diskPath }),
      // A match index of 0 means that the leader has not heard from the member yet.
      appliedIndex: probe?.nodeId === nodeId ? probe.appliedIndex : of?.matchIndex || undefined,
      lastHeardMs: of?.agoMs,
    }
  })
  // Add the nodes that were admitted but are not in the configuration yet.
  for (const record of records) {
    const nodeId = nodeIdOf(record.peerId, record.incarnation)
    if (record.state === 'removed' || ids.includes(nodeId)) continue
    const { peerId, name, zone, addrs, wantedRole } = record
    const known = { peerId, nodeId, name, zone, addrs, wantedRole }
    const state = record.leaving ? 'leaving' : 'joining'
    shown.push({
      ...known,
      role: 'learner',
      state,
      appliedIndex: undefined,
      lastHeardMs: undefined,
    })
  }
  return shown.sort((a, b) => (a.peerId < b.peerId ? -1 : 1))
}

function stateOf(record: NodeRecord | undefined, isAway: boolean): ClusterMember['state'] {
  // The member is being removed, or its record hasn't arrived here yet.
  if (record === undefined) return 'joining'
  if (record.leaving) return 'leaving'
  return isAway ? 'offline' : record.state
}

/**
 * Returns `voter` if the node is a voter in the current Raft configuration, and `learner`
 * otherwise.
 */
export function roleOf(membership: ClusterMembership, nodeId: NodeId): MemberRole {
  return membership.members.configuration.voters.includes(nodeId) ? 'voter' : 'learner'
}

/**
 * Returns the error, if any, that keeps this node's replica from participating in the cluster: the
 * replica has stopped, its disk is hung, or its log is lost. Cheap to call.
 */
export function replicaFailureOf(membership: ClusterMembership): DpsError | undefined {
  const status = membership.status()
  if (status === undefined ? membership.failure !== undefined : status.state === 'failed') {
    const failure = status?.failure ?? membership.failure
    const message = `the metadata replica has stopped: ${failure?.message ?? 'unknown reason'}`
    return new DpsError(failure?.code ?? 'INTERNAL', message, {
      hint: failure?.hint ?? 'restart the node',
    })
  }
  if (status === undefined) return undefined
  if (status.diskStalledMs < STALLED_MS)
    return lostLogError(status, membership.members.others().length > 0)
  const seconds = Math.round(status.diskStalledMs / 1000)
  return new DpsError(
    'UNAVAILABLE',
    `a metadata write has been waiting for the disk for ${seconds} s`,
    {
      hint: 'check the disk that holds the data directory',
    },
  )
}

/** Yields the facts about this node's replica and its quorum, from memory. */
export function* replicaFacts(
  membership: ClusterMembership,
  quorumLoss?: () => QuorumLoss,
): Generator<Fact> {
  const { current, members, replica } = membership
  const status = membership.status()
  if (current.removed) return yield { code: 'removed', clusterId: current.clusterId }
  if (current.supersededAt !== undefined)
    return yield { code: 'taken-over', rejoinHint: SUPERSEDED_HINT }
  if (current.diverged || status?.diverged)
    return yield { code: 'diverged', rejoinHint: DIVERGED_HINT }
  if (status === undefined && membership.failure === undefined) return
  const failure = replicaFailureOf(membership)
  if (failure !== undefined) yield { code: 'replica-stopped', cause: failure }
  const awaitsRecovery = status?.healing === true && members.others().length === 0
  if (status?.healing && !awaitsRecovery)
    yield { code: 'catching-up', wasRolledBack: status.rollbacks > 0 }
  if (status?.conflictWith !== undefined)
    yield { code: 'histories-conflict', name: nameOf(membership, peerOf(status.conflictWith)) }
  for (const subject of replica?.clones.map(peerOf) ?? [])
    yield { code: 'cloned', subject, name: nameOf(membership, subject) }
  const { divergence, refusal, checkpointProblem } = replica ?? {}
  if (divergence !== undefined || (failure === undefined && replica?.machine.isCorrupt))
    yield { code: 'metadata-corrupt', divergence }
  if (checkpointProblem !== undefined)
    yield { code: 'checkpoint-missing', subject: 'checkpoint', cause: checkpointProblem }
  if (refusal !== undefined) yield { code: 'catch-up-refused', detail: refusal }
  if (membership.leaderlessMs > LEADERLESS_MS && failure === undefined) {
    const headline = 'The drive is read-only: too few machines are online'
    yield { code: 'no-leader', cause: explainNoQuorum(headline, quorumLoss?.()) }
  }
  const { voters, learners } = members.configuration
  if (voters.length === 2 && !runsOnOneMachine(members.records))
    yield { code: 'two-voters', hasLearners: learners.length > 0 }
  if (current.pendingImport !== undefined)
    yield { code: 'import-pending', folder: current.pendingImport.under }
}

/**
 * Minimum apparent downtime that causes a clock warning at startup. Anything shorter usually means
 * that the machine was off overnight or for the weekend.
 */
const OFF_MS_USUAL = 3 * DAY_MS

/** Yields a fact for each voter whose clock is wrong, and for a doubt about the cluster time. */
export function* clockFacts(
  membership: ClusterMembership,
  deviations: readonly ClockDeviation[],
  doubt: TimeDoubt | undefined,
): Generator<Fact> {
  for (const { nodeId, aheadMs } of deviations) {
    const member = peerOf(nodeId)
    yield { code: 'clock-wrong', member, name: nameOf(membership, member), aheadMs }
  }
  if (doubt === undefined) return
  if (doubt.kind === 'impossible') return yield { code: 'clock-unset', ...doubt }
  if (doubt.kind === 'behind') return yield { code: 'clock-went-back', ...doubt }
  // Only the leader deletes anything, and a member that returns to a running cluster has not seen
  // the time jump.
  const isLeader = membership.status()?.role === 'leader'
  if (doubt.isAtStart && (doubt.sizeMs < OFF_MS_USUAL || !isLeader)) return
  yield { code: isLeader ? 'clock-jumped' : 'clock-jumped-locally', ...doubt }
}

/** Returns the name of a member's machine. All users see it, so it omits the path of a disk. */
function nameOf({ members: { records } }: ClusterMembership, peerId: string): string {
  return memberTitle(records, records.find((each) => each.peerId === peerId)?.machine ?? peerId)
}

/** Reports the members that are running but not participating, because their history diverged. */
function separateOnes(
  membership: ClusterMembership,
  members: readonly ClusterMember[],
  probes: ReadonlyMap<string, Probe>,
  strangers: readonly string[],
): Fact[] {
  return members.flatMap(({ peerId, state }): Fact[] => {
    const about = { member: peerId, name: nameOf(membership, peerId) }
    if (probes.get(peerId)?.diverged) return [{ code: 'member-diverged', ...about }]
    // A member that is merely behind learns about the others from the leader, and is online in the
    // meantime.
    if (!strangers.includes(peerId) || state === 'online' || state === 'joining') return []
    return [{ code: 'member-rolled-back', ...about }]
  })
}

/**
 * Reports the members that block new features because they run an older version.
 * Unreachable members are included, because their version is unknown.
 */
function olderOnes(
  membership: ClusterMembership,
  members: readonly ClusterMember[],
  probes: ReadonlyMap<string, Probe>,
): Fact[] {
  const { replica } = membership
  const newest = Math.max(...[...probes.values()].map(({ level }) => level))
  const least = replica === undefined ? newest : readFeatureLevel(replica.machine)
  return members
    .filter(({ peerId }) => (probes.get(peerId)?.level ?? least) < newest)
    .map(({ peerId }) => ({
      code: 'features-blocked',
      member: peerId,
      name: nameOf(membership, peerId),
      isResponding: probes.has(peerId),
    }))
}

function silentOnes(members: readonly ClusterMember[]): Fact[] {
  const voters = members.filter(({ role }) => role === 'voter')
  const up = new Set(voters.filter(({ state }) => state === 'online').map(({ nodeId }) => nodeId))
  const down = voters.filter(({ nodeId }) => !up.has(nodeId))
  if (down.length === 0 || voters.length === 1) return []
  const ids = voters.map(({ nodeId }) => nodeId)
  // Report only if one more failure would leave no majority.
  if (hasMajority(ids, new Set([...up].slice(1)))) return []
  const counts = { offline: down.length, voters: voters.length }
  return [{ code: 'voters-offline', ...counts, hasMajority: hasMajority(ids, up) }]
}
