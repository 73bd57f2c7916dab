/**
 * Decides whether a node may continue the drive from its own state, without the other members, and
 * what that may lose. All functions are pure.
 */
import { majorityOf, plural } from '../../base/index.js'
import { SUPERSEDED_HINT } from '../client/index.js'
import type { MembershipFacts, OtherMember } from './membership-facts.js'
import type { TakeoverLoss } from './takeover-losses.js'

export interface TakeoverPlan {
  /** Set if the node must not take over. */
  refusal?: {
    /** `unneeded` means that the drive works, or will do so by itself. */
    kind: 'removed' | 'superseded' | 'behind' | 'unneeded'
    message: string
    hint?: string
  }
  /** Peer ids of the members that the takeover removes. */
  lost: string[]
  losses: TakeoverLoss[]
}

type Position = MembershipFacts['last']

/** Checks whether log position `a` is more up to date than `b`, as Raft defines it. */
export function isLaterPosition(a: Position, b: Position): boolean {
  return a.term > b.term || (a.term === b.term && a.index > b.index)
}

/** Lists members by title. A machine that is among them stands for its disks. */
export function titlesOf(members: readonly OtherMember[]): string[] {
  const isCovered = ({ peerId, machine }: OtherMember) =>
    machine !== peerId && members.some((each) => each.peerId === machine)
  return members.filter((each) => !isCovered(each)).map(({ title }) => title)
}

/** Plans a takeover by the node that the facts describe. */
export function planTakeover(facts: MembershipFacts): TakeoverPlan {
  const refusal = refusalOf(facts)
  if (refusal !== undefined) return { refusal, lost: [], losses: [] }
  const lost = facts.others.filter(({ isSpare }) => !isSpare)
  const losses: TakeoverLoss[] =
    facts.standing === 'member'
      ? [...lostChanges(facts), ...lostFiles(facts)]
      : [{ type: 'diverged-changes' }]
  const machines = titlesOf(lost.filter(({ machine }) => machine !== facts.peerId))
  if (machines.length > 0) losses.push({ type: 'machines', machines })
  return { lost: lost.map(({ peerId }) => peerId), losses: [...losses, ...doubts(facts)] }
}

function refusalOf(facts: MembershipFacts): TakeoverPlan['refusal'] {
  const { standing, others } = facts
  if (standing === 'removed') {
    const hint = 'to continue as a single node, run: dps-node cluster leave'
    return { kind: 'removed', message: 'this node was removed from its cluster', hint }
  }
  // A disk of this machine follows it into the new cluster.
  const successor = others.find(
    ({ response, machine }) =>
      response.kind === 'successor' && response.hasLeader && machine !== facts.peerId,
  )
  if (successor !== undefined) {
    const message = `${successor.title} has taken over the drive`
    return { kind: 'superseded', message, hint: SUPERSEDED_HINT }
  }
  // The other members can't repair this node, no matter how many of them are reachable.
  if (standing !== 'member') return undefined
  if (others.length === 0 && !facts.isLogCorrupt) {
    const message = 'this node is the only member of its cluster, so there is nothing to recover'
    return { kind: 'unneeded', message }
  }
  const replicas = others.flatMap(({ response, ...member }) =>
    response.kind === 'replica' ? [{ ...member, ...response }] : [],
  )
  const isLed = [facts, ...replicas].some(({ isLeader }) => isLeader)
  if (isLed && facts.isLogCorrupt) {
    const message = 'the cluster has a leader, which is repairing this node'
    return { kind: 'unneeded', message, hint: 'to see the progress, run: dps-node cluster status' }
  }
  const voters = [facts, ...others].filter(({ isVoter }) => isVoter).length
  const votes = [facts, ...replicas].filter(
    ({ isVoter, hasFailed, isLogCorrupt }) => isVoter && (isLed || !(hasFailed || isLogCorrupt)),
  ).length
  if (votes >= majorityOf(voters)) {
    return {
      kind: 'unneeded',
      message: `${votes} of ${plural(voters, 'voter is', 'voters are')} reachable, which is a majority`,
      hint: 'they will elect a leader automatically; to check, run: dps-node cluster status',
    }
  }
  const ahead = replicas.find(({ last }) => isLaterPosition(last, facts.last))
  if (ahead === undefined) return undefined
  const who = ahead.title === ahead.peerId ? ahead.title : `${ahead.peerId} (${ahead.title})`
  const at = ({ term, index }: Position) => `term ${term} index ${index}`
  return {
    kind: 'behind',
    message: `${who} has a more complete log: ${at(ahead.last)}, compared with ${at(facts.last)} on this node`,
    hint: 'run the recovery on that node, then join it from this one',
  }
}

function* lostChanges(facts: MembershipFacts): Generator<TakeoverLoss> {
  const { peerId, others, isVoter, isLogCorrupt, state } = facts
  if (others.length === 0) return
  const voters = others.filter((each) => each.isVoter)
  // With exactly two voters, each of them has every acknowledged change, unless it was rolled back.
  if (state && !isLogCorrupt && isVoter && voters.length === 1 && voters[0]!.machine === peerId) {
    yield { type: 'changes-if-restored', changedAtMs: state.changedAtMs }
    return
  }
  const unreachable = titlesOf(voters.filter(({ response }) => response.kind !== 'replica'))
  yield { type: 'unreplicated-changes', unreachable }
  if (state) yield { type: 'later-changes', changedAtMs: state.changedAtMs }
}

function* lostFiles({ others, state }: MembershipFacts): Generator<TakeoverLoss> {
  if (others.length === 0) return
  if (state) yield { type: 'current-files', ...state.unreadable, hasColdFiles: state.hasColdFiles }
  // These always apply, because this node's state may be outdated, and only current files have been
  // checked.
  yield { type: 'files-on-missing-members' }
  yield { type: 'vault-folders' }
}

function* doubts({ uncommitted, isLogCorrupt, others }: MembershipFacts): Generator<TakeoverLoss> {
  const stopped = others.filter(({ response }) => response.kind === 'replica' && response.hasFailed)
  if (uncommitted > 0) yield { type: 'uncommitted-changes', count: uncommitted }
  if (isLogCorrupt) yield { type: 'corrupt-log' }
  if (stopped.length > 0) yield { type: 'stopped-members', members: titlesOf(stopped) }
}
