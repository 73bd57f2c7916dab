import type { NodeId } from './configuration.js'
import { CONFLICT_CONTEXT, onConflictDecided, referencedEntry } from './conflicts.js'
import { campaign } from './election.js'
import type { RaftState } from './node-state.js'
import type { Message } from './types.js'
import { defectOfChanges } from './validation.js'

/**
 * Advances the election timer of a non-leader by one tick, and starts a pre-vote when it expires.
 */
export function tickFollower(state: RaftState): void {
  state.electionElapsed++
  if (state.electionElapsed < state.timeoutTicks) return
  if (!state.promotable) {
    // A learner never starts an election, but it must stop reporting a leader that no longer
    // responds.
    state.leader = undefined
    return
  }
  state.restartElectionTimer()
  campaign(state, 'preVote')
}

/** Handles a message from the current term on a node that is not the leader. */
export function stepFollower(state: RaftState, message: Message): void {
  const { leader } = state
  switch (message.type) {
    case 'timeoutNow':
      // A node that is already campaigning has no leader that could transfer leadership to it.
      if (state.role === 'follower') campaign(state, 'transfer')
      return
    case 'transfer':
      // The request is forwarded only once. If the leader has changed in the meantime, the
      // requester must find the new one.
      if (leader !== undefined && leader !== message.from) {
        state.send(leader, { type: 'transfer', target: message.target })
      }
      return
    case 'readIndexReply':
      if (message.heal) onHealingTarget(state, message.context, message.index)
      else if (message.context === CONFLICT_CONTEXT) onConflictDecided(state, message.from)
      else state.readStates.push({ context: message.context, index: message.index })
      return
    default:
    // Ignore replies meant for a role that this node had earlier in the term.
  }
}

/**
 * Records contact from the leader of the current term. A campaigning node becomes a follower, and
 * the election timer is reset.
 */
export function heardFromLeader(state: RaftState, from: NodeId): void {
  state.conflict = undefined
  if (state.role !== 'follower' || state.leader !== from) state.follow(state.term, from)
  state.electionElapsed = 0
}

/**
 * Handles an AppendEntries request. Appends the entries and acknowledges them if the log matches,
 * and otherwise rejects the request with a hint for the leader.
 * @returns the reason if the message was ignored as invalid
 */
export function onAppend(
  state: RaftState,
  message: Message & { type: 'append' },
): string | undefined {
  const { from, prevIndex, prevTerm, entries, commit } = message
  const { log } = state
  if (prevIndex < log.committed) {
    // Entries up to the commit index are the same in every leader's log, so there is nothing to
    // compare.
    state.send(from, { type: 'appendReply', rejected: false, index: log.committed })
    return undefined
  }
  const hasTerm = log.matches(prevIndex, prevTerm)
  const isOther = log.hasOther(referencedEntry(message)!)
  const defect = hasTerm && !isOther ? defectOfChanges(state, message) : undefined
  if (defect !== undefined) return defect
  const last = hasTerm && isOther ? undefined : log.accept(prevIndex, prevTerm, entries)
  if (last !== undefined) {
    // Only the entries in this message are known to match the leader's; later ones in the log may
    // not.
    log.commitTo(Math.min(commit, last))
    state.send(from, { type: 'appendReply', rejected: false, index: last })
    return undefined
  }
  const hint = log.conflict(hasTerm ? prevIndex - 1 : prevIndex, prevTerm)
  state.send(from, {
    type: 'appendReply',
    rejected: true,
    index: prevIndex,
    hintIndex: hint.index,
    hintTerm: hint.term,
    lost: state.healing !== undefined,
  })
  return undefined
}

/**
 * Handles a heartbeat: checks that this node still has the entries it acknowledged, advances the
 * commit index and replies. A node that is recovering a corrupt log also asks the leader how far it
 * must catch up.
 */
export function onHeartbeat(state: RaftState, message: Message & { type: 'heartbeat' }): void {
  const { from, commit, round, held } = message
  const { log } = state
  const acknowledged = Math.max(commit, held?.index ?? 0)
  const isLost = acknowledged > log.last || (held !== undefined && log.hasOther(held))
  // A node that is already healing starts over if the loss extends beyond its target.
  const covered = state.healing === undefined ? 0 : (state.healing.target ?? acknowledged)
  if (isLost && acknowledged > covered) state.noticeRollback()
  const { healing } = state
  // A corrupt log may be shorter than the leader believes, so the leader's commit index may lie
  // beyond its end.
  if (healing === undefined) log.commitTo(commit)
  // A read round only confirms that no later term exists, so a node with a corrupt log may reply to
  // it.
  const last = log.lastTerm === state.term && { held: log.idAt(log.last) }
  state.send(from, { type: 'heartbeatReply', round, ...last })
  if (healing !== undefined) {
    state.send(from, { type: 'readIndex', context: healing.context, heal: true })
  }
}

/**
 * Handles an InstallSnapshot message whose data has been fully received. Replaces the log with the
 * snapshot, unless the log already covers it.
 */
export function onSnapshot(state: RaftState, message: Message & { type: 'snapshot' }): void {
  const { from, snapshot } = message
  const { log } = state
  if (snapshot.index > log.committed) {
    if (log.matches(snapshot.index, snapshot.term)) {
      // The log already contains everything in the snapshot, so keep the entries that follow it.
      log.commitTo(snapshot.index)
    } else {
      log.restore(snapshot)
      state.tracker.configuration = snapshot.configuration
    }
  }
  state.send(from, { type: 'appendReply', rejected: false, index: log.committed })
}

function onHealingTarget(state: RaftState, context: string, index: number): void {
  const { healing } = state
  if (healing?.context !== context) return
  // Use the lowest target. Higher entries that an earlier leader reported may have been lost with
  // that leader, and an idle cluster might never reach such a high index again.
  healing.target = Math.min(healing.target ?? index, index)
}

/**
 * Checks whether a node that is recovering a corrupt log has caught up. Its log then holds every
 * committed entry that it ever acknowledged.
 */
export function isHealed(state: RaftState): boolean {
  const target = state.healing?.target
  return target !== undefined && state.log.committed >= target
}
