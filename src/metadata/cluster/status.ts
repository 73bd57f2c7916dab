/**
 * Builds the result of `cluster status`, and the warnings about the cluster that status reports
 * show.
 *
 * The status has to work when the cluster doesn't, so it never needs a quorum. It starts from the
 * local replica, probes all other members in parallel with a short timeout, and tolerates any probe
 * failing. The leader is the member that claims that role with the highest term, because a deposed
 * leader may not know yet that it was replaced. Member states normally come from the node records,
 * which the leader maintains. When there is no leader to update them, a member that doesn't respond
 * is shown as offline.
 *
 * Warnings come in two groups. Those from `warningsOf`, `clockWarnings` and `timeWarnings` use only
 * local knowledge, so they are cheap enough for health checks. The others depend on the probes and
 * appear only in `clusterStatus`. A warning has `problem` set only if it makes this node unhealthy,
 * so another member's fault, or a mere risk, doesn't mark this node as unhealthy.
 */

import { type AbortOptions, DAY_MS, DpsError, toDpsError } from '../../base/index.js'
import { type NodeId, nodeIdOf, peerOf } from '../../raft/index.js'
import type { NodeRecord } from '../../wire/state/types.js'
import {
  explainNoQuorum,
  lostLogError,
  type MemberClient,
  type QuorumLoss,
  SUPERSEDED_HINT,
} from '../client/index.js'
import { readFeatureLevel } from '../machine/index.js'
import {
  type ClusterMember,
  type ClusterStatus,
  type ClusterWarning,
  type MemberRole,
  type Probe,
  runsOnOneMachine,
} from '../members/index.js'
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
export const DIVERGED_HINT =
  'read docs/how-to/recovery.md. Before this node leaves the cluster and rejoins, save its files: dps-node get --stale / -o rescued'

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
  /** The warnings that this node can determine without contacting other members. */
  warnings: readonly ClusterWarning[]
}

/**
 * Probes the other members and returns the cluster's leader, members and warnings. Succeeds even if
 * some members don't respond.
 */
export async function clusterStatus(
  { membership, peerId, mode, own, client, warnings: known }: StatusInput,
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
  const warnings = [
    ...known,
    ...(leaderId === undefined ? [] : separateOnes(shown, probes, strangers)),
    ...(own?.diverged ? [] : silentOnes(shown)),
    ...(client === undefined ? [] : olderOnes(membership, shown, probes)),
  ]
  if (client === undefined && shown.length > 1) {
    const message = 'the node is not running, so this is its last known state'
    warnings.unshift({ message, hint: 'start it with: dps-node', problem: false })
  }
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
    warnings,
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
      ...(record?.machine !== undefined && { machine: record.machine }),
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

/**
 * Returns the warnings that this node can determine without contacting other members. It is cheap
 * to call.
 */
export function warningsOf(membership: ClusterMembership, loss?: QuorumLoss): ClusterWarning[] {
  const { current, members } = membership
  if (current.removed) {
    return [
      {
        message: `this node was removed from cluster ${current.clusterId}`,
        hint: 'rejoin with an invitation, or continue as a single node: dps-node cluster leave',
        problem: true,
      },
    ]
  }
  const status = membership.status()
  if (current.supersededAt !== undefined) {
    const message =
      'another machine has taken over the drive. This node keeps its files, but is now read-only and no longer runs backups'
    return [{ message, hint: SUPERSEDED_HINT, problem: true }]
  }
  if (current.diverged || status?.diverged) {
    return [
      {
        message:
          'this node has stopped participating in the cluster: it has changes that the majority has lost, probably because other members were restored from backups',
        hint: DIVERGED_HINT,
        problem: true,
      },
    ]
  }
  const warnings: ClusterWarning[] = []
  if (status === undefined && membership.failure === undefined) return warnings
  const failure = replicaFailureOf(membership)
  if (failure !== undefined)
    warnings.push({ message: failure.message, hint: failure.hint ?? '', problem: true })
  const awaitsRecovery = status?.healing === true && members.others().length === 0
  if (status?.healing && !awaitsRecovery) {
    const cause =
      status.setBacks > 0
        ? 'this node was rolled back to an earlier state'
        : "this node's log was damaged or rolled back"
    warnings.push({
      message: `${cause}; it will not vote until it has caught up`,
      hint: '',
      problem: true,
    })
  }
  if (status?.conflictWith !== undefined) {
    warnings.push({
      message: `this node and ${nameOf(membership, status.conflictWith)} have conflicting histories, and there is no majority to decide between them`,
      hint: 'start all members; if that does not help, read docs/how-to/recovery.md',
      problem: true,
    })
  }
  for (const nodeId of membership.replica?.clones ?? []) {
    const name = nodeId === current.nodeId ? 'this node' : nameOf(membership, nodeId)
    warnings.push({
      message: `the data directory of ${name} was cloned: two running nodes have the same identity`,
      hint: 'stop the copy. To add a node, start it with an empty data directory and invite it: dps-node cluster invite',
      problem: true,
    })
  }
  const { divergence, refusal, checkpointProblem } = membership.replica ?? {}
  if (divergence !== undefined) {
    const message = `the metadata on this node is damaged: ${divergence}`
    warnings.push({ message, hint: '', problem: true })
  }
  if (checkpointProblem !== undefined) {
    const { message, hint = '' } = checkpointProblem
    warnings.push({ message, hint, problem: true })
  }
  if (refusal !== undefined) {
    warnings.push({
      message: `this node can't catch up: ${refusal}`,
      hint: 'if members were restored from backups, read docs/how-to/recovery.md; to compare their histories, run on each member: dps-node history ls',
      problem: true,
    })
  }
  const { voters } = members.configuration
  if (membership.leaderlessMs > LEADERLESS_MS && status?.state !== 'failed' && !awaitsRecovery) {
    const headline =
      'too few machines are online, so the drive is read-only and files may be out of date'
    warnings.push({ ...explainNoQuorum(headline, loss), problem: true })
  }
  if (voters.length === 2 && !runsOnOneMachine(members.records)) {
    warnings.push({
      message: 'there are only 2 voting nodes: if one of them fails, the cluster becomes read-only',
      hint:
        members.configuration.learners.length > 0
          ? 'make a third node a voter: dps-node cluster promote PEER'
          : 'invite a third node: dps-node cluster invite',
      problem: false,
    })
  }
  if (current.pendingImport !== undefined) {
    warnings.push({
      message: `this node's files are still being imported to ${current.pendingImport.under}`,
      hint: '',
      problem: false,
    })
  }
  return warnings
}

/**
 * Returns a warning for each voter whose clock is wrong. The warning is marked as a problem only if
 * the wrong clock is this node's.
 */
export function clockWarnings(
  membership: ClusterMembership,
  deviations: readonly ClockDeviation[],
): ClusterWarning[] {
  return deviations.map(({ nodeId, aheadMs }) => {
    const isOwn = nodeId === membership.current.nodeId
    const name = nameOf(membership, nodeId)
    const where = aheadMs > 0 ? 'ahead of' : 'behind'
    return {
      message: `the clock of ${isOwn ? 'this node' : name} is ${roughly(Math.abs(aheadMs))} ${where} the other nodes`,
      hint: `correct ${isOwn ? "this machine's clock" : 'it'}, for example with: timedatectl set-ntp true`,
      problem: isOwn,
    }
  })
}

/**
 * Minimum apparent downtime that causes a clock warning at startup. Anything shorter usually means
 * that the machine was off overnight or for the weekend.
 */
const OFF_MS_USUAL = 3 * DAY_MS

/** Returns warnings that explain why the cluster time may be wrong and how this node handles it. */
export function timeWarnings(
  membership: ClusterMembership,
  doubt: TimeDoubt | undefined,
): ClusterWarning[] {
  if (doubt === undefined) return []
  const correct = 'correct it, for example with: timedatectl set-ntp true'
  if (doubt.kind === 'impossible') {
    const day = new Date(doubt.clockMs).toISOString().slice(0, 10)
    return [{ message: `the clock is not set: it shows ${day}`, hint: correct, problem: true }]
  }
  const [size, left] = [roughly(doubt.sizeMs), roughly(doubt.leftMs)]
  if (doubt.kind === 'behind') {
    const message = `the clock went back by ${size}; the cluster will ignore the change for another ${left}`
    const hint = `if the clock is right, there is nothing to do. Otherwise ${correct}`
    return [{ message, hint, problem: true }]
  }
  // Only the leader deletes anything, and a member that returns to a running cluster has not seen
  // the time jump.
  const isLeader = membership.status()?.role === 'leader'
  if (doubt.isAtStart && (doubt.sizeMs < OFF_MS_USUAL || !isLeader)) return []
  const what = doubt.isAtStart
    ? `this node was off for ${size}, or the clock jumped ahead`
    : `the clock jumped ahead by ${size}`
  const message = `${what}; for the next ${left}, this will not cause anything to be deleted`
  const hint = `if the clock is right, there is nothing to do. Otherwise ${correct}`
  return [{ message, hint, problem: false }]
}

function roughly(ms: number): string {
  const minutes = Math.round(ms / 60_000)
  if (minutes < 2) return '1 minute'
  if (minutes < 120) return `${minutes} minutes`
  return minutes < 2_880
    ? `${Math.round(minutes / 60)} hours`
    : `${Math.round(minutes / 1440)} days`
}

function nameOf(membership: ClusterMembership, nodeId: NodeId): string {
  return membership.members.recordOf(nodeId)?.name || peerOf(nodeId)
}

/**
 * Returns warnings for members that are running but not participating, because their history has
 * diverged.
 */
function separateOnes(
  members: readonly ClusterMember[],
  probes: ReadonlyMap<string, Probe>,
  strangers: readonly string[],
): ClusterWarning[] {
  return members.flatMap(({ name, peerId, state }) => {
    const who = name || peerId
    if (probes.get(peerId)?.diverged) {
      const message = `${who} has stopped participating: it has changes that this cluster has lost`
      return [{ message, hint: `for instructions, run on ${who}: dps-node status`, problem: false }]
    }
    // A member that is merely behind learns about the others from the leader, and is online in the
    // meantime.
    if (!strangers.includes(peerId) || state === 'online' || state === 'joining') return []
    const message = `${who} is running, but does not know this node: it may have been restored from a backup made before this node joined`
    return [{ message, hint: 'read docs/how-to/recovery.md', problem: false }]
  })
}

/**
 * Returns warnings for members that block new features because they run an older version.
 * Unreachable members are included, because their version is unknown.
 */
function olderOnes(
  { replica }: ClusterMembership,
  members: readonly ClusterMember[],
  probes: ReadonlyMap<string, Probe>,
): ClusterWarning[] {
  const newest = Math.max(...[...probes.values()].map(({ level }) => level))
  const least = replica === undefined ? newest : readFeatureLevel(replica.machine)
  return members
    .filter(({ peerId }) => (probes.get(peerId)?.level ?? least) < newest)
    .map(({ name, peerId }) => {
      const what = probes.has(peerId) ? 'runs' : 'is not responding and may run'
      return {
        message: `${name || peerId} ${what} an older version of dps-node; new features are unavailable until it is updated`,
        hint: `update dps-node on ${name || peerId}`,
        problem: false,
      }
    })
}

function silentOnes(members: readonly ClusterMember[]): ClusterWarning[] {
  const voters = members.filter(({ role }) => role === 'voter')
  const up = new Set(voters.filter(({ state }) => state === 'online').map(({ nodeId }) => nodeId))
  const down = voters.filter(({ nodeId }) => !up.has(nodeId))
  if (down.length === 0 || voters.length === 1) return []
  const ids = voters.map(({ nodeId }) => nodeId)
  const who = `${down.length} of ${voters.length} voting nodes ${down.length === 1 ? 'is' : 'are'} offline`
  if (!hasMajority(ids, up)) {
    const message = `${who}: without a majority, the cluster is read-only`
    return [{ message, hint: '', problem: false }]
  }
  // Warn only if one more failure would leave no majority.
  const [first] = up
  const spare = new Set([...up].filter((nodeId) => nodeId !== first))
  if (hasMajority(ids, spare)) return []
  return [
    {
      message: `${who}: if another one fails, the cluster becomes read-only`,
      hint: 'restart the offline nodes; remove a node only if it is permanently lost: dps-node node remove NAME',
      problem: false,
    },
  ]
}
