/**
 * Decides which members should be voters, and which configuration change the leader makes next. All
 * functions are pure.
 *
 * The node records describe the members that the cluster should have, and the Raft configuration
 * describes those that it has. Each step moves the configuration closer to the records, one change
 * at a time. A step that would leave no reachable majority of voters is never taken.
 */

import { majorityOf } from '../../base/index.js'
import { type Configuration, type NodeId, nodeIdOf, peerOf } from '../../raft/index.js'
import type { NodeRecord } from '../../wire/state/types.js'
import { diskMembersOf, machineOf } from '../members/index.js'

export type MembershipStep =
  | { kind: 'addLearner' | 'promote' | 'demote' | 'remove'; id: NodeId }
  /** Transfers the leadership, which must happen before this node can be demoted or removed. */
  | { kind: 'transfer'; target: NodeId }

/** Facts about a member that only the leader knows. */
export interface MemberFacts {
  /** True if the member has responded recently. */
  online: boolean
  /**
   * True if the member has nearly all committed entries, so that it wouldn't delay commits as a
   * voter.
   */
  caughtUp: boolean
}

export interface PlanInput {
  self: NodeId
  configuration: Configuration
  /** All node records, including those in the `removed` state. */
  records: readonly NodeRecord[]
  /** What the leader knows about each member of the configuration, keyed by Raft id. */
  facts: ReadonlyMap<NodeId, MemberFacts>
  /** The current time, on the same clock as `stateSinceMs` in the records. */
  nowMs: number
  /** How long a voter may be offline before it is replaced, in milliseconds. */
  replaceAfterMs: number
}

/**
 * Returns how many voters a cluster with this many members should have. With two members, both
 * vote: two voters can't tolerate a failure, but neither could a single one.
 */
export function votersWanted(members: number): number {
  if (members <= 2) return members
  return members <= 4 ? 3 : 5
}

/** Checks whether a majority of `voters` is in `online`. */
export function hasMajority(voters: readonly NodeId[], online: ReadonlySet<NodeId>): boolean {
  return voters.filter((id) => online.has(id)).length >= majorityOf(voters.length)
}

interface Candidate {
  id: NodeId
  zone: string
  /** Peer id of the host member of the candidate's machine. */
  machine: string
  isVoter: boolean
  isPinned: boolean
  joinedAtMs: number
}

/**
 * Returns the next membership change, or undefined if none is needed or none is currently possible.
 */
export function nextStep(input: PlanInput): MembershipStep | undefined {
  const { configuration, records, self } = input
  const { voters } = configuration
  const members = [...voters, ...configuration.learners]
  const staying = new Map<NodeId, NodeRecord>()
  for (const record of records) {
    if (record.state === 'removed' || record.leaving) continue
    staying.set(nodeIdOf(record.peerId, record.incarnation), record)
  }
  const online = new Set(members.filter((id) => id === self || input.facts.get(id)?.online))
  const wanted = votersOf(input, staying)
  const dead = (id: NodeId) => !online.has(id)

  const steps: MembershipStep[] = []
  for (const id of staying.keys()) {
    if (!members.includes(id)) steps.push({ kind: 'addLearner', id })
  }
  // Remove unreachable members first, because all they do is increase the size of the quorum.
  for (const id of members) {
    if (!staying.has(id) && dead(id)) steps.push({ kind: 'remove', id })
  }
  for (const id of voters) {
    if (staying.has(id) && !wanted.has(id) && dead(id)) steps.push({ kind: 'demote', id })
  }
  for (const id of wanted) if (!voters.includes(id)) steps.push({ kind: 'promote', id })
  for (const id of members) if (!staying.has(id) && !dead(id)) steps.push({ kind: 'remove', id })
  for (const id of voters) {
    if (staying.has(id) && !wanted.has(id) && !dead(id)) steps.push({ kind: 'demote', id })
  }
  for (const step of steps) {
    const possible = possibleStep(step, input, { online, wanted })
    if (possible !== undefined) return possible
  }
  return handOver(input, staying)
}

/**
 * Returns a step that transfers the leadership if another node is better suited to lead. A
 * full-time node is preferred, because a witness may be a slow machine and a part-time node will be
 * switched off. On a machine with disk members the host leads, so that a disk failure doesn't cause
 * an election.
 */
function handOver(
  { self, configuration, facts }: PlanInput,
  staying: ReadonlyMap<NodeId, NodeRecord>,
): MembershipStep | undefined {
  const records = [...staying.values()]
  const own = staying.get(self)
  const isFullTime = ({ kind, peerId }: NodeRecord) =>
    kind === 'full-time' || diskMembersOf(records, peerId).length > 0
  if (own === undefined || (isFullTime(own) && own.machine === undefined)) return undefined
  const target = configuration.voters.find((id) => {
    const { online = false, caughtUp = false } = facts.get(id) ?? {}
    const record = staying.get(id)
    if (!online || !caughtUp || record === undefined) return false
    return own.machine === undefined ? isFullTime(record) : record.peerId === own.machine
  })
  return target === undefined ? undefined : { kind: 'transfer', target }
}

/**
 * Decides how many voters the cluster should have and how they are spread over machines. With three
 * or more always-on machines, each voter is on a different machine, so the cluster can tolerate the
 * loss of one. With fewer, the votes go to the machine with the most disks, so the cluster can at
 * least tolerate the loss of a disk.
 *
 * @returns the number of voters and, if the votes go to one machine, that machine's host as
 *   `server`
 */
function votingRules(records: readonly NodeRecord[]): { count: number; server?: string } {
  const alwaysOn = records.filter(({ kind }) => kind !== 'part-time')
  const machines = [...new Set(alwaysOn.map(machineOf))]
  if (machines.length >= 3) return { count: votersWanted(machines.length) }
  const disksOf = (host: string) => diskMembersOf(alwaysOn, host).length
  const [server] = machines.filter(disksOf).sort((a, b) => disksOf(b) - disksOf(a))
  return { count: votersWanted(alwaysOn.length), ...(server !== undefined && { server }) }
}

/**
 * Returns the set of voters that the cluster should have, chosen from the members that are
 * currently eligible.
 */
function votersOf(input: PlanInput, staying: ReadonlyMap<NodeId, NodeRecord>): Set<NodeId> {
  const { configuration, facts, nowMs, replaceAfterMs, self } = input
  const alive: Candidate[] = []
  const gone: Candidate[] = []
  const partTime = { alive: [] as Candidate[], gone: [] as Candidate[] }
  const records = [...staying.values()]
  const { count, server } = votingRules(records)
  for (const [id, record] of staying) {
    const isVoter = configuration.voters.includes(id)
    const machine = machineOf(record)
    const { zone, joinedAtMs, kind, wantedRole } = record
    if (wantedRole === 'learner' && kind !== 'witness') continue
    const lists = kind === 'part-time' ? partTime : { alive, gone }
    const isPinned =
      wantedRole === 'voter' ||
      (kind === 'witness' &&
        (server === undefined ? diskMembersOf(records, machine).length === 0 : machine === server))
    const candidate: Candidate = { id, zone, machine, joinedAtMs, isVoter, isPinned }
    const { online = false, caughtUp = false } = facts.get(id) ?? {}
    if (isVoter) {
      const { state, stateSinceMs } = record
      const silent = id !== self && state === 'offline' && nowMs - stateSinceMs >= replaceAfterMs
      ;(silent ? lists.gone : lists.alive).push(candidate)
    } else if (configuration.learners.includes(id) && online && caughtUp) {
      lists.alive.push(candidate)
    }
  }
  const chosen: Candidate[] = alive.filter(({ isPinned }) => isPinned)
  const rest = alive.filter(({ isPinned }) => !isPinned)
  while (chosen.length < count && rest.length > 0) {
    rest.sort((a, b) => preference(a, b, chosen, self, server))
    chosen.push(rest.shift()!)
  }
  // An offline voter is better than none, because it may come back and there is no other candidate.
  for (const candidate of gone) if (chosen.length < count) chosen.push(candidate)
  // Two voters depend on each other. A third, part-time voter lets either of them fail while it is
  // online, and does no harm while it is offline. With any other number of voters, adding one that
  // is often offline would reduce fault tolerance.
  if (chosen.length === 2) {
    partTime.alive.sort((a, b) => preference(a, b, [], self))
    chosen.push(...[...partTime.alive, ...partTime.gone].slice(0, 1))
  }
  return new Set(chosen.map(({ id }) => id))
}

/**
 * Comparator that sorts the better voter candidate first. It prefers members on `server`, then
 * machines with fewer voters, then zones with fewer voters. Ties go to existing voters, to avoid
 * unnecessary changes.
 */
function preference(
  a: Candidate,
  b: Candidate,
  chosen: readonly Candidate[],
  self: NodeId,
  server?: string,
) {
  const crowd = (by: 'zone' | 'machine', of: Candidate) =>
    chosen.filter((other) => other[by] === of[by]).length
  const isHost = ({ id, machine }: Candidate) => Number(peerOf(id) === machine)
  return (
    Number(b.machine === server) - Number(a.machine === server) ||
    crowd('machine', a) - crowd('machine', b) ||
    isHost(b) - isHost(a) ||
    crowd('zone', a) - crowd('zone', b) ||
    Number(b.id === self) - Number(a.id === self) ||
    Number(b.isVoter) - Number(a.isVoter) ||
    a.joinedAtMs - b.joinedAtMs ||
    (a.id < b.id ? -1 : 1)
  )
}

interface Outlook {
  online: ReadonlySet<NodeId>
  wanted: ReadonlySet<NodeId>
}

/**
 * Returns `step` if it can be taken now, a leadership transfer if that must happen first, or
 * undefined if the step has to wait.
 */
function possibleStep(
  step: MembershipStep,
  { configuration, self }: PlanInput,
  { online, wanted }: Outlook,
): MembershipStep | undefined {
  if (step.kind === 'transfer' || step.kind === 'addLearner') return step
  const { voters, learners } = configuration
  const { kind, id } = step
  const after = kind === 'promote' ? [...voters, id] : voters.filter((voter) => voter !== id)
  if (kind === 'remove' && !voters.includes(id)) return learners.includes(id) ? step : undefined
  if (after.length === 0 || !hasMajority(after, online)) return undefined
  if (kind === 'promote' || id !== self) return step
  const heirs = after.filter((voter) => online.has(voter))
  const target = heirs.find((voter) => wanted.has(voter)) ?? heirs[0]
  return target === undefined ? undefined : { kind: 'transfer', target }
}
