import type { Configuration, NodeId } from './configuration.js'
import type { RaftState } from './node-state.js'
import type { ProgressState } from './progress.js'
import type { Role } from './types.js'

export interface MemberStatus {
  match: number
  next: number
  state: ProgressState
  /** Whether the member was heard of since the last quorum check. */
  recentActive: boolean
  inflightBytes: number
}

export interface RaftStatus {
  id: NodeId
  role: Role
  term: number
  vote: NodeId | undefined
  leader: NodeId | undefined
  configuration: Configuration
  firstIndex: number
  lastIndex: number
  lastTerm: number
  stable: number
  committed: number
  applied: number
  /** Memory that the log uses. Compact the log when this grows. */
  logBytes: number
  snapshotIndex: number
  /** True while the log is damaged: the node can't lead, and its votes count as `uncompared`. */
  healing: boolean
  /**
   * How often since the start a peer has shown that this node had forgotten entries. It is then
   * `healing`.
   */
  setBacks: number
  /**
   * The leader that this node refuses, because their logs contradict each other. It is not known yet
   * which of the two has the majority on its side.
   */
  conflictWith: NodeId | undefined
  /**
   * True when a majority has committed other entries than this node. It has stepped aside: it keeps
   * its log and state, and ignores all messages.
   */
  diverged: boolean
  /** Set only at a leader. */
  transferee: NodeId | undefined
  uncommittedBytes: number
  /** At a leader: every member, including the leader. Otherwise empty. */
  members: Map<NodeId, MemberStatus>
}

export function statusOf(state: RaftState): RaftStatus {
  const { id, role, term, vote, leader, log, tracker, leadership } = state
  const members = new Map<NodeId, MemberStatus>()
  for (const [member, progress] of tracker.progress) {
    const { match, next, recentActive, inflights } = progress
    members.set(member, {
      match,
      next,
      state: progress.state,
      recentActive,
      inflightBytes: inflights.bytes,
    })
  }
  return {
    id,
    role,
    term,
    vote,
    leader,
    configuration: tracker.configuration,
    firstIndex: log.first,
    lastIndex: log.last,
    lastTerm: log.lastTerm,
    stable: log.stable,
    committed: log.committed,
    applied: log.applied,
    logBytes: log.sizeBytes,
    snapshotIndex: log.snapshot.index,
    healing: state.healing !== undefined,
    setBacks: state.setBacks,
    conflictWith: state.conflict?.leader,
    diverged: state.diverged,
    transferee: leadership?.transferee,
    uncommittedBytes: leadership?.uncommittedBytes ?? 0,
    members,
  }
}
