/**
 * Decides whether a node may continue the drive from its own state, without the other members, and
 * what that may lose. All functions are pure.
 */
import { majorityOf, plural } from '../../base/index.js'
import { SUPERSEDED_HINT } from '../client/index.js'
import type { MembershipFacts, OtherMember } from './membership-facts.js'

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
  /** What may be lost. */
  warnings: string[]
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
  if (refusal !== undefined) return { refusal, lost: [], warnings: [] }
  const lost = facts.others.filter(({ isSpare }) => !isSpare)
  const warnings =
    facts.standing === 'member'
      ? [...lostChanges(facts), ...lostFiles(facts)]
      : [
          'the other members have diverged from this node: the changes they made since then will not be in the new cluster, but they keep their newer files for you to import',
        ]
  const machines = titlesOf(lost.filter(({ machine }) => machine !== facts.peerId))
  if (machines.length > 0) {
    const it = machines.length === 1 ? 'it' : 'them'
    warnings.push(
      `${machines.join(', ')} will no longer be part of the drive; don't use ${it} again until you have invited ${it} back`,
    )
  }
  return { lost: lost.map(({ peerId }) => peerId), warnings: [...warnings, ...doubts(facts)] }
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

function lostChanges({ peerId, others, isVoter, isLogCorrupt, state }: MembershipFacts): string[] {
  if (others.length === 0) return []
  const voters = others.filter((each) => each.isVoter)
  const absent = titlesOf(voters.filter(({ response }) => response.kind !== 'replica'))
  const time = new Date(state?.changedAtMs ?? 0).toISOString().replace(/T(.*)\..*/, ' $1Z')
  const revocations =
    'including revocations: users, tokens, links and devices that were removed since then will work again, and so will old passwords'
  // With exactly two voters, each of them has every acknowledged change, unless it was rolled back.
  if (state && !isLogCorrupt && isVoter && voters.length === 1 && voters[0]!.machine === peerId) {
    return [
      `the latest change on this node is from ${time}. If this machine was restored from a backup or an image, later changes will be lost, ${revocations}. Otherwise, no changes made so far will be lost`,
    ]
  }
  const cause = absent.length === 0 ? '' : `${absent.join(', ')} can't be reached, so `
  const latest = `the latest change on this node is from ${time}. Later changes will be lost, ${revocations}`
  return [
    `${cause}changes that have not reached this node will be lost`,
    ...(state ? [latest] : []),
  ]
}

function lostFiles({ others, state }: MembershipFacts): string[] {
  if (others.length === 0) return []
  const { count = 0, paths = [] } = state?.unreadable ?? {}
  const exception = state?.hasColdFiles ? ', except cold files, which remain in their vault' : ''
  const current =
    count === 0
      ? `all files from that time are available${exception}`
      : `${plural(count, 'file')} from that time can't be read without the other members, such as ${paths.join(', ')}`
  return [
    ...(state ? [current] : []),
    // These always apply, because this node's state may be outdated, and only current files have
    // been checked.
    "any files or earlier versions that are stored only on missing disks or machines can't be read until those return. If one returns with newer files, they are kept for you to import",
    "if a vault is stored in a folder there, don't erase that folder: it may hold the only copies of some files",
  ]
}

function doubts({ uncommitted, isLogCorrupt, others }: MembershipFacts): string[] {
  const stopped = others.filter(({ response }) => response.kind === 'replica' && response.hasFailed)
  return [
    uncommitted > 0 &&
      `${plural(uncommitted, 'change')} that may never have been acknowledged will be applied`,
    isLogCorrupt && "this node's log was damaged, so changes that it had acknowledged may be lost",
    stopped.length > 0 &&
      `these members have stopped but are reachable: ${titlesOf(stopped).join(', ')}; restart them first, which may make a recovery unnecessary`,
  ].filter((each) => each !== false)
}
