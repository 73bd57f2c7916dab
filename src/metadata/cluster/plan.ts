/**
 * Decides which members should vote, and which change the leader's worker makes next. Pure.
 *
 * The node records say which members the cluster should have, and Raft's configuration says which it has.
 * Each step brings the configuration closer to the records, one change at a time. A step after which no
 * majority of the voters could be reached is never taken.
 */

import { majorityOf } from '../../base/index.js'
import { type Configuration, type NodeId, nodeIdOf, peerOf } from '../../raft/index.js'
import type { NodeRecord } from '../../wire/state/types.js'
import { diskMembersOf, machineOf } from '../members/index.js'

export type MembershipStep =
  | { kind: 'addLearner' | 'promote' | 'demote' | 'remove'; id: NodeId }
  /** Another node must become the leader before this one can be demoted or removed. */
  | { kind: 'transfer'; target: NodeId }

/** Facts about a member that only the leader knows. */
export interface MemberFacts {
  /** It answered recently. */
  online: boolean
  /** It has nearly all committed entries, so it wouldn't delay commits as a voter. */
  caughtUp: boolean
}

export interface PlanInput {
  self: NodeId
  configuration: Configuration
  /** All records, including those in state `removed`. */
  records: readonly NodeRecord[]
  /** By Raft id, for the members in the configuration. */
  facts: ReadonlyMap<NodeId, MemberFacts>
  /** By the same clock as `stateSinceMs`. */
  nowMs: number
  /** A voter that is offline for this many milliseconds is replaced. */
  replaceAfterMs: number
}

/**
 * The number of voters for a number of members. Two voters don't survive a failure, but one of two wouldn't
 * either.
 */
export function votersWanted(members: number): number {
  if (members <= 2) return members
  return members <= 4 ? 3 : 5
}

/** Whether a majority of `voters` is in `online`. */
export function hasMajority(voters: readonly NodeId[], online: ReadonlySet<NodeId>): boolean {
  return voters.filter((id) => online.has(id)).length >= majorityOf(voters.length)
}

interface Candidate {
  id: NodeId
  zone: string
  /** The peer id of its machine's host. */
  machine: string
  isVoter: boolean
  isPinned: boolean
  joinedAtMs: number
}

/** The next step, or undefined if nothing is to be done or can be done now. */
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
  // Members that don't answer are removed first, because they only increase the majority that is needed.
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
 * Passes the leadership to a full-time node: a witness may be a slow machine, and a part-time node will be switched off.
 * On a machine with disk members, the host leads, so that a failing disk needs no election.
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
 * Decides how votes are divided among machines. Three machines that are always on survive the loss of one of them, so
 * each gets one vote. Fewer can't, so the machine with the most disks keeps the votes, and survives the loss of a disk.
 *
 * @returns `server`: the host of that machine, if there is one
 */
function votingRules(records: readonly NodeRecord[]): { count: number; server?: string } {
  const alwaysOn = records.filter(({ kind }) => kind !== 'part-time')
  const machines = [...new Set(alwaysOn.map(machineOf))]
  if (machines.length >= 3) return { count: votersWanted(machines.length) }
  const disksOf = (host: string) => diskMembersOf(alwaysOn, host).length
  const [server] = machines.filter(disksOf).sort((a, b) => disksOf(b) - disksOf(a))
  return { count: votersWanted(alwaysOn.length), ...(server !== undefined && { server }) }
}

/** The voters that the cluster should have, chosen from the members that can vote now. */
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
  // A silent voter is better than none: it may come back, and there is no other candidate.
  for (const candidate of gone) if (chosen.length < count) chosen.push(candidate)
  // Two voters need each other. A third vote lets either of them fail while it is on, and costs nothing while it is off.
  // With any other number of voters, a vote that is often missing would make the cluster survive less.
  if (chosen.length === 2) {
    partTime.alive.sort((a, b) => preference(a, b, [], self))
    chosen.push(...[...partTime.alive, ...partTime.gone].slice(0, 1))
  }
  return new Set(chosen.map(({ id }) => id))
}

/**
 * Prefers the members of `server`, or else machines with fewer voters, and then zones with fewer voters. Then it prefers
 * existing voters, to avoid needless changes.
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

/** Returns the step, another step that must come first, or undefined if it has to wait. */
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
