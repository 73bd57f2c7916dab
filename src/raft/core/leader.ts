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
 * The log index and term assigned to a proposal. If an entry from another term is committed at
 * `index`, the proposal has been lost.
 */
export interface Proposed {
  index: number
  term: number
}

/**
 * Promotes a candidate to leader after it has won the election, and appends the no-op entry that
 * starts its term.
 */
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
  // Committing this entry also commits the entries of earlier terms, which might otherwise wait
  // forever.
  append(state, [{ kind: 'noop', index: log.last + 1, term: state.term }])
}

/**
 * Checks whether a configuration change removes or demotes `self`. If so, that node can no longer
 * be the leader.
 */
function excludes({ kind, id }: ConfigurationChange, self: NodeId): boolean {
  return id === self && kind !== 'addVoter'
}

function append(state: RaftState, entries: Entry[]): void {
  for (const entry of entries) state.leadership!.uncommittedBytes += entryBytes(entry)
  state.log.append(entries)
  state.tracker.progress.get(state.id)!.next = state.log.last + 1
}

/**
 * Counts the leader's persisted entries towards the commit quorum. As with a follower, only entries
 * on disk count.
 */
export function acknowledgeOwnLog(state: RaftState): void {
  if (state.tracker.progress.get(state.id)!.acknowledged(state.log.stable)) commitAgreed(state)
}

function leadershipFor(state: RaftState): Leadership {
  const { leadership } = state
  if (leadership === undefined) throw new NotLeaderError(state.leader)
  if (leadership.transferee !== undefined) {
    throw new DpsError(
      'UNAVAILABLE',
      `leadership is being transferred to ${leadership.transferee}; try again`,
    )
  }
  if (leadership.leaving) {
    throw new DpsError('UNAVAILABLE', 'the leader is about to leave the cluster; try again')
  }
  return leadership
}

/**
 * Appends commands to the leader's log, either all of them or none.
 * @returns the index and term assigned to each command
 */
export function propose(state: RaftState, commands: readonly Uint8Array[]): Proposed[] {
  const leadership = leadershipFor(state)
  const { entryBytesMax, uncommittedBytesMax } = state.settings
  let index = state.log.last
  const { term } = state
  const entries: Entry[] = []
  let bytes = 0
  for (const data of commands) {
    if (data.byteLength > entryBytesMax) {
      const sizes = `${data.byteLength} bytes (the limit is ${entryBytesMax})`
      throw new DpsError('INVALID_ARGUMENT', `the command is too large: ${sizes}`)
    }
    const entry: Entry = { kind: 'command', index: ++index, term, data }
    bytes += entryBytes(entry)
    entries.push(entry)
  }
  // A leader with no uncommitted entries accepts a batch of any size. Otherwise, a very large batch
  // could never be proposed.
  const { uncommittedBytes } = leadership
  if (uncommittedBytes > 0 && uncommittedBytes + bytes > uncommittedBytesMax) {
    const waiting = `${uncommittedBytes} bytes are not committed yet`
    throw new DpsError('RESOURCE_EXHAUSTED', `too many changes are waiting: ${waiting}`, {
      hint: 'retry later; a majority of the voters are slow or offline',
    })
  }
  append(state, entries)
  return entries.map((entry) => ({ index: entry.index, term }))
}

/**
 * Appends a configuration change to the leader's log, and returns its index and term.
 * @throws ABORTED if another change is pending, or the leader has not yet committed an entry in its
 *   term
 */
export function proposeChange(state: RaftState, change: ConfigurationChange): Proposed {
  const leadership = leadershipFor(state)
  // Until this leader has committed an entry in its own term, an earlier leader's change could
  // still be committed instead of this one, by a non-overlapping majority (raft-dev mailing list,
  // July 2015).
  const settled = hasCommittedInTerm(state)
  if (!settled || leadership.pendingConfiguration > state.log.applied) {
    throw new DpsError('ABORTED', 'another membership change is in progress; try again')
  }
  changeConfiguration(state.tracker.configuration, change)
  const index = state.log.last + 1
  append(state, [{ kind: 'config', index, term: state.term, change }])
  leadership.pendingConfiguration = index
  leadership.leaving = excludes(change, state.id)
  return { index, term: state.term }
}

/**
 * Queues a ReadIndex request on the leader, to be confirmed by the next round of heartbeats.
 * @returns false if too many reads are already pending
 */
export function readAtLeader(state: RaftState, context: string, from: NodeId): boolean {
  const { reads } = state.leadership!
  if (reads.size >= state.settings.readsMax) return false
  reads.add(context, from)
  return true
}

/**
 * Replies to a member that has lost acknowledged entries. The reply contains the index up to which
 * the member must recover its log.
 */
function answerHealing(state: RaftState, context: string, from: NodeId): void {
  const progress = state.tracker.progress.get(from)
  // Otherwise an idle leader would never notice that the follower lost entries.
  if (progress !== undefined) progress.appendDue = true
  state.send(from, { type: 'readIndexReply', context, heal: true, index: state.log.last })
}

/**
 * Starts transferring leadership to `target`, which receives `timeoutNow` once its log has caught
 * up. Does nothing if `target` is not another voter.
 */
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

/**
 * Advances the leader's timers by one tick. Sends heartbeats when they are due, and steps down if a
 * quorum has not responded within an election timeout (CheckQuorum).
 */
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
    // A leader that can't reach a majority can't commit anything, and another leader may already
    // have been elected.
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

/** Handles replies, read requests and leadership transfer requests on the leader. */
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
    // Ignore replies meant for a role that this node had earlier in the term.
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
    state.noticeRollback()
    return
  }
  const news = progress.acknowledged(index)
  if (!news && !(progress.state === 'probe' && progress.match === index)) return
  if (progress.state === 'probe') progress.becomeReplicate()
  else if (progress.state === 'snapshot') {
    // The leader's log now connects to the follower's (through the snapshot or otherwise), so
    // replication can resume.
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
  // The member has an entry that this leader wrote and has since lost. But until an append has
  // compared the two logs, the entry could also belong to a diverged branch with the same term.
  const isCompared = progress.match > 0 || message.conflict
  if (isUnknown && isCompared && held.term === state.term && held.index > log.committed) {
    state.noticeRollback()
    return
  }
  if (message.conflict) {
    // The member fences itself once a majority has confirmed this leader. It doesn't count as
    // active, so a leader that most voters reject steps down.
    readAtLeader(state, CONFLICT_CONTEXT, from)
    return
  }
  progress.recentActive = true
  progress.paused = false
  if (progress.state === 'snapshot') {
    if (progress.interrupted) resumeSnapshot(state, message.from, progress)
  } else if (progress.match < state.log.last) {
    // The follower is behind although everything was sent, so an append may have been lost. An
    // empty append will reveal that.
    progress.appendDue = true
  }
  const confirms = !isUnknown && message.round <= state.leadership!.reads.round
  if (confirms && message.round > progress.confirmedRound) {
    progress.confirmedRound = message.round
    confirmReads(state)
  }
}

/**
 * Sends a final heartbeat to a removed member, so that it learns that its removal is committed
 * (provided that its log holds that entry).
 */
export function notifyRemoved(state: RaftState, { kind, id }: ConfigurationChange): void {
  const progress = state.tracker.progress.get(id)
  if (kind !== 'remove' || id === state.id || progress === undefined) return
  const commit = Math.min(progress.match, state.log.applied)
  state.send(id, heartbeatFor(state, progress, commit, 0))
}

/**
 * Updates the leader after a configuration change has taken effect. Steps down if this node is no
 * longer a voter, and otherwise re-evaluates commits and reads under the new quorum.
 */
export function afterChange(state: RaftState): void {
  const leadership = state.leadership!
  if (!state.tracker.isVoter(state.id)) {
    // Before stepping down, send a final heartbeat to tell the others that the change is committed.
    sendHeartbeats(state)
    state.follow(state.term, undefined)
    return
  }
  const { transferee } = leadership
  if (transferee !== undefined && !state.tracker.isVoter(transferee)) {
    leadership.transferee = undefined
  }
  // Entries after the change are committed by the new majority, which may already hold them.
  commitAgreed(state)
  confirmReads(state)
}
