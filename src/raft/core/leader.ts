import { assert, DpsError } from '../../base/index.js'
import { type ConfigurationChange, changeConfiguration, type NodeId } from './configuration.js'
import { CONFLICT_CONTEXT } from './conflicts.js'
import { NotLeaderError } from './errors.js'
import { Leadership } from './leadership.js'
import type { RaftState } from './node-state.js'
import type { MemberProgress } from './progress.js'
import {
  commitAgreed,
  confirmReads,
  hasCommittedInTerm,
  heartbeatFor,
  resumeSnapshot,
  sendHeartbeats,
} from './replication.js'
import { type Entry, entryBytes, type Message } from './types.js'

/**
 * The index and term that a proposal was given. If an entry of another term is committed at
 * `index`, the proposal is lost.
 */
export interface Proposed {
  index: number
  term: number
}

export function becomeLeader(state: RaftState): void {
  const { log, tracker } = state
  assert(state.role === 'candidate', 'only a candidate is elected')
  const uncommitted = log.bytesBetween(log.committed, log.last)
  const leadership = new Leadership(log.last, uncommitted)
  const pending = log.unappliedConfigurations.at(-1)
  leadership.leaving = pending !== undefined && excludes(pending.change, state.id)
  state.become('leader', state.id, leadership)
  state.conflict = undefined
  tracker.startTracking(state.id, log.last)
  // Committing this entry also commits those of earlier terms, which might otherwise wait for ever.
  append(state, [{ kind: 'noop', index: log.last + 1, term: state.term }])
}

/** Whether `self` can no longer lead once this change takes effect. */
function excludes({ kind, id }: ConfigurationChange, self: NodeId): boolean {
  return id === self && kind !== 'addVoter'
}

function append(state: RaftState, entries: Entry[]): void {
  for (const entry of entries) state.leadership!.uncommittedBytes += entryBytes(entry)
  state.log.append(entries)
  state.tracker.progress.get(state.id)!.next = state.log.last + 1
}

/** Counts the leader's own log like a follower's: entries count once they are on disk. */
export function acknowledgeOwnLog(state: RaftState): void {
  if (state.tracker.progress.get(state.id)!.acknowledged(state.log.stable)) commitAgreed(state)
}

function leadershipFor(state: RaftState): Leadership {
  const { leadership } = state
  if (leadership === undefined) throw new NotLeaderError(state.leader)
  if (leadership.transferee !== undefined) {
    throw new DpsError(
      'UNAVAILABLE',
      `the leadership is being moved to ${leadership.transferee}: try again`,
    )
  }
  if (leadership.leaving) {
    throw new DpsError('UNAVAILABLE', 'the leader is about to leave the cluster: try again')
  }
  return leadership
}

/** Appends all commands or none. @returns the index and term of each */
export function propose(state: RaftState, commands: readonly Uint8Array[]): Proposed[] {
  const leadership = leadershipFor(state)
  const { entryBytesMax, uncommittedBytesMax } = state.settings
  let index = state.log.last
  const { term } = state
  const entries: Entry[] = []
  let bytes = 0
  for (const data of commands) {
    if (data.byteLength > entryBytesMax) {
      const sizes = `${data.byteLength} B of at most ${entryBytesMax} B`
      throw new DpsError('INVALID_ARGUMENT', `the command is too large: ${sizes}`)
    }
    const entry: Entry = { kind: 'command', index: ++index, term, data }
    bytes += entryBytes(entry)
    entries.push(entry)
  }
  // A leader with nothing uncommitted accepts any size, or a very large batch could never pass.
  const { uncommittedBytes } = leadership
  if (uncommittedBytes > 0 && uncommittedBytes + bytes > uncommittedBytesMax) {
    const waiting = `${uncommittedBytes} B are not committed yet`
    throw new DpsError('RESOURCE_EXHAUSTED', `too many changes are waiting: ${waiting}`, {
      hint: 'retry later; a majority of the voters is slow or offline',
    })
  }
  append(state, entries)
  return entries.map((entry) => ({ index: entry.index, term }))
}

export function proposeChange(state: RaftState, change: ConfigurationChange): Proposed {
  const leadership = leadershipFor(state)
  // Until this leader has committed an entry of its own term, a change of an earlier leader could
  // still be committed instead of this one, by a majority that doesn't overlap (raft-dev, July
  // 2015).
  const settled = hasCommittedInTerm(state)
  if (!settled || leadership.pendingConfiguration > state.log.applied) {
    throw new DpsError('ABORTED', 'another change of members is in progress: try again')
  }
  changeConfiguration(state.tracker.configuration, change)
  const index = state.log.last + 1
  append(state, [{ kind: 'config', index, term: state.term, change }])
  leadership.pendingConfiguration = index
  leadership.leaving = excludes(change, state.id)
  return { index, term: state.term }
}

/** @returns false when too many reads are waiting already */
export function readAtLeader(state: RaftState, context: string, from: NodeId): boolean {
  const { reads } = state.leadership!
  if (reads.size >= state.settings.readsMax) return false
  reads.add(context, from)
  return true
}

/**
 * A member lost entries that it had acknowledged. Tells it the index up to which it must recover
 * its log.
 */
function answerHealing(state: RaftState, context: string, from: NodeId): void {
  const progress = state.tracker.progress.get(from)
  // Otherwise an idle leader would never notice that the follower lost entries.
  if (progress !== undefined) progress.appendDue = true
  state.send(from, { type: 'readIndexReply', context, heal: true, index: state.log.last })
}

export function transferTo(state: RaftState, target: NodeId): void {
  const leadership = state.leadership!
  if (target === state.id || leadership.transferee === target) return
  if (!state.tracker.isVoter(target)) return
  leadership.transferee = target
  leadership.transferSent = false
  // Restart the timer: the transfer has one election timeout to complete.
  state.electionElapsed = 0
  const progress = state.tracker.progress.get(target)!
  progress.appendDue = true
  continueTransfer(state, target, progress)
}

function continueTransfer(state: RaftState, from: NodeId, progress: MemberProgress): void {
  const leadership = state.leadership!
  if (leadership.transferee !== from || leadership.transferSent) return
  if (progress.match !== state.log.last) return
  leadership.transferSent = true
  state.send(from, { type: 'timeoutNow' })
}

export function tickLeader(state: RaftState): void {
  const { settings, tracker } = state
  const leadership = state.leadership!
  state.heartbeatElapsed++
  state.electionElapsed++
  leadership.ticksSinceAnnounced = Math.min(
    leadership.ticksSinceAnnounced + 1,
    settings.announceTicks,
  )
  if (state.electionElapsed >= settings.electionTicks) {
    state.electionElapsed = 0
    // A leader that no majority hears can't commit anything, and another one may already be
    // elected.
    if (!tracker.quorumActive(state.id)) {
      state.follow(state.term, undefined)
      return
    }
    leadership.transferee = undefined
  }
  if (state.heartbeatElapsed >= settings.heartbeatTicks) {
    state.heartbeatElapsed = 0
    sendHeartbeats(state)
  }
}

export function stepLeader(state: RaftState, message: Message): void {
  const { from } = message
  const progress = state.tracker.progress.get(from)
  switch (message.type) {
    case 'appendReply':
      if (progress !== undefined) onAppendReply(state, progress, message)
      return
    case 'heartbeatReply':
      if (progress !== undefined) onHeartbeatReply(state, progress, message)
      return
    case 'readIndex':
      if (message.heal) answerHealing(state, message.context, from)
      else readAtLeader(state, message.context, from)
      return
    case 'transfer':
      transferTo(state, message.target)
      return
    default:
    // Ignored: a reply to a role that this node had earlier in the term.
  }
}

function onAppendReply(
  state: RaftState,
  progress: MemberProgress,
  message: Message & { type: 'appendReply' },
): void {
  const { log } = state
  progress.recentActive = true
  if (message.rejected) {
    const { index, hintIndex, hintTerm, lost } = message
    const hint = hintTerm > 0 ? log.conflict(hintIndex, hintTerm).index : hintIndex
    if (lost && hint < progress.match) progress.lost(hint)
    else progress.rejected(index, hint)
    return
  }
  const { index } = message
  if (index > log.last) {
    state.noticeSetBack()
    return
  }
  const news = progress.acknowledged(index)
  if (!news && !(progress.state === 'probe' && progress.match === index)) return
  if (progress.state === 'probe') progress.becomeReplicate()
  else if (progress.state === 'snapshot') {
    // The log now continues the follower's (through the snapshot or otherwise), so entries can
    // flow.
    if (progress.match + 1 >= log.first) progress.becomeReplicate()
    else if (progress.match >= progress.pendingSnapshot!.index) progress.becomeProbe()
  } else progress.inflights.free(index)
  if (news && state.tracker.isVoter(message.from)) commitAgreed(state)
  continueTransfer(state, message.from, progress)
}

function onHeartbeatReply(
  state: RaftState,
  progress: MemberProgress,
  message: Message & { type: 'heartbeatReply' },
): void {
  const { log } = state
  const { held, from } = message
  const isUnknown = held !== undefined && (held.index > log.last || log.hasOther(held))
  // The member has an entry that this leader wrote and has forgotten. But before an append has
  // compared the two logs, the entry may also belong to another past with the same term.
  const isCompared = progress.match > 0 || message.conflict
  if (isUnknown && isCompared && held.term === state.term && held.index > log.committed) {
    state.noticeSetBack()
    return
  }
  if (message.conflict) {
    // The member steps aside once a majority has confirmed this leader. It doesn't count as active,
    // so a leader that most voters refuse steps down.
    readAtLeader(state, CONFLICT_CONTEXT, from)
    return
  }
  progress.recentActive = true
  progress.paused = false
  if (progress.state === 'snapshot') {
    if (progress.interrupted) resumeSnapshot(state, message.from, progress)
  } else if (progress.match < state.log.last) {
    // The follower is behind although everything was sent, so an append may be lost. An empty one
    // finds out.
    progress.appendDue = true
  }
  const confirms = !isUnknown && message.round <= state.leadership!.reads.round
  if (confirms && message.round > progress.confirmedRound) {
    progress.confirmedRound = message.round
    confirmReads(state)
  }
}

/**
 * Sends a last heartbeat to a removed member, so that it learns that its removal is committed (if
 * its log holds that entry).
 */
export function notifyRemoved(state: RaftState, { kind, id }: ConfigurationChange): void {
  const progress = state.tracker.progress.get(id)
  if (kind !== 'remove' || id === state.id || progress === undefined) return
  const commit = Math.min(progress.match, state.log.applied)
  state.send(id, heartbeatFor(state, progress, commit, 0))
}

/** Runs at the leader after a configuration took effect. */
export function afterChange(state: RaftState): void {
  const leadership = state.leadership!
  if (!state.tracker.isVoter(state.id)) {
    // A last heartbeat tells the others that the change is committed, before this node steps down.
    sendHeartbeats(state)
    state.follow(state.term, undefined)
    return
  }
  const { transferee } = leadership
  if (transferee !== undefined && !state.tracker.isVoter(transferee)) {
    leadership.transferee = undefined
  }
  // The new majority decides about the entries after the change, and may already hold them.
  commitAgreed(state)
  confirmReads(state)
}
