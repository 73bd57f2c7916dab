/**
 * Leader election: campaigns and votes. PreVote and CheckQuorum are always enabled, because they
 * only work correctly together.
 */
import { assert } from '../../base/index.js'
import type { NodeId } from './configuration.js'
import { isRefusedCandidate } from './conflicts.js'
import { becomeLeader } from './leader.js'
import type { RaftState } from './node-state.js'
import type { Vote } from './tracker.js'
import type { Message } from './types.js'

export type CampaignKind = 'preVote' | 'vote' | 'transfer'

/**
 * Starts a campaign if this node is eligible to lead. A pre-vote only asks whether a majority would
 * elect this node in the next term, and changes no node's term. A leadership transfer skips the
 * pre-vote, because the leader itself requested the election.
 */
export function campaign(state: RaftState, kind: CampaignKind): void {
  if (!state.promotable || state.role === 'leader') return
  // Until a committed configuration change is applied here, this node still computes quorums from
  // the old configuration. An old majority might elect it while a new majority elects another
  // leader.
  if (state.log.hasUnappliedConfiguration) return
  if (kind === 'preVote') {
    state.become('preCandidate', undefined)
    requestVotes(state, true, false)
    // A pre-vote promises nothing, so this node's own vote counts without being persisted.
    onVote(state, state.id, 'compared')
    return
  }
  state.enterTerm(state.term + 1)
  state.vote = state.id
  state.become('candidate', undefined)
  requestVotes(state, false, kind === 'transfer')
}

function requestVotes(state: RaftState, pre: boolean, transfer: boolean): void {
  const { last: lastIndex, lastTerm } = state.log
  const term = pre ? state.term + 1 : state.term
  const request = { type: 'vote', pre, lastIndex, lastTerm, transfer, ...commitOf(state) } as const
  // A node that is about to become a voter doesn't count towards the election quorum yet, but its
  // reply shows whether this node's log is complete.
  const next = state.pendingConfiguration?.voters ?? []
  for (const id of new Set([...state.tracker.configuration.voters, ...next])) {
    if (id === state.id) continue
    state.send(id, request, term)
  }
}

/**
 * Counts a candidate's own vote. Like any other vote, it only counts once it has been persisted.
 */
export function countOwnVote(state: RaftState): void {
  assert(state.vote === state.id, 'a candidate votes for itself')
  onVote(state, state.id, 'compared')
}

function onVote(state: RaftState, from: NodeId, vote: Vote): void {
  state.tracker.recordVote(from, vote)
  const result = state.tracker.voteResult(state.pendingConfiguration)
  if (result === 'pending') return
  if (result === 'lost') state.follow(state.term, undefined)
  else if (state.role === 'preCandidate') campaign(state, 'vote')
  else becomeLeader(state)
}

/** Handles a reply to this node's vote request or pre-vote. */
export function onVoteReply(state: RaftState, message: Message & { type: 'voteReply' }): void {
  const { from, pre, granted, term } = message
  if (!granted) learnCommit(state, message.commit, message.commitTerm)
  if (state.role !== (pre ? 'preCandidate' : 'candidate')) return
  // A vote granted in an earlier campaign doesn't count in the current term.
  if (granted && term !== (pre ? state.term + 1 : state.term)) return
  if (!granted) onVote(state, from, 'refused')
  else onVote(state, from, message.compared ? 'compared' : 'uncompared')
}

/**
 * Adopts another node's commit index if both logs match up to that index. This breaks a deadlock in
 * which one of two nodes has missed a configuration change, and the other can't win an election
 * without it:
 *
 * - A candidate learns from a rejection that the other node was removed, so it doesn't need that
 *   vote.
 * - A learner with the longer log learns from a vote request that it is now a voter, so it can
 *   campaign.
 */
function learnCommit(state: RaftState, commit: number, commitTerm: number): void {
  const { log, role, healing } = state
  if (role === 'leader' || healing !== undefined) return
  if (commit > log.committed && log.matches(commit, commitTerm)) log.commitTo(commit)
}

/**
 * Returns the commit index and its term. Both are 0 if the log is corrupt, because the node then
 * can't tell what is committed.
 */
function commitOf({ log, healing }: RaftState): { commit: number; commitTerm: number } {
  const commit = healing === undefined ? log.committed : 0
  return { commit, commitTerm: commit === 0 ? 0 : log.term(commit)! }
}

/**
 * Rejects a vote or pre-vote request. The reply includes this node's commit index, which the
 * candidate may adopt.
 */
export function rejectVote(state: RaftState, to: NodeId, pre: boolean): void {
  state.send(to, { type: 'voteReply', pre, granted: false, ...commitOf(state) })
}

/**
 * Checks whether this node has heard from its leader within the last election timeout. If so, it
 * ignores vote requests (Ongaro's dissertation, section 4.2.3).
 */
export function hasRecentLeader(state: RaftState): boolean {
  return state.leader !== undefined && state.electionElapsed < state.settings.electionTicks
}

/** Handles a vote request for the current term, or a pre-vote request for a later term. */
export function onVoteRequest(state: RaftState, message: Message & { type: 'vote' }): void {
  const { from, pre, lastIndex, lastTerm, term } = message
  const free = state.vote === undefined && state.leader === undefined
  const canVote = state.vote === from || free || (pre && term > state.term)
  // A node with a corrupt log can't tell whether the candidate's log is complete, so it grants the
  // vote as `uncompared`. The candidate then needs enough compared votes from others (see
  // `Tracker.voteResult`).
  const compared = state.healing === undefined
  const isRefused = isRefusedCandidate(state, from, lastTerm)
  if (!canVote || isRefused || (compared && !state.log.isUpToDate(lastIndex, lastTerm))) {
    if (!isRefused) learnCommit(state, message.commit, message.commitTerm)
    rejectVote(state, from, pre)
    return
  }
  // A granted pre-vote carries the requested term, which this node has not entered.
  state.send(from, { type: 'voteReply', pre, granted: true, compared }, term)
  if (pre) return
  state.vote = from
  state.electionElapsed = 0
}
