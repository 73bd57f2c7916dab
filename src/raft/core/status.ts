import type { Configuration, NodeId } from './configuration.js'
import type { RaftState } from './node-state.js'
import type { ProgressState } from './progress.js'
import type { Role } from './types.js'

export interface MemberStatus {
  match: number
  next: number
  state: ProgressState
  /** Whether the member has responded since the last quorum check. */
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
  /** Size of the in-memory log, in bytes. The log should be compacted when this grows large. */
  logBytes: number
  snapshotIndex: number
  /**
   * Whether the node is recovering a corrupt log. Until the recovery is complete, it can't become
   * leader and its votes count as `uncompared`.
   */
  healing: boolean
  /**
   * Number of rollbacks of this node that were detected from peers' messages since startup. After
   * each one, the node starts `healing` to recover the lost entries.
   */
  rollbacks: number
  /**
   * The leader that this node rejects because their logs conflict. It is not yet known which of the
   * two the majority agrees with.
   */
  conflictWith: NodeId | undefined
  /**
   * Whether a majority has committed entries that conflict with this node's. The node has then
   * fenced itself: it keeps its log and state, but ignores all messages.
   */
  diverged: boolean
  /** The target of a leadership transfer in progress. Only set on the leader. */
  transferee: NodeId | undefined
  uncommittedBytes: number
  /**
   * The replication progress of every member, including the leader itself. Empty on other nodes.
   */
  members: Map<NodeId, MemberStatus>
}

/** Returns a point-in-time copy of a node's state for status output, metrics and tests. */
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
    rollbacks: state.rollbacks,
    conflictWith: state.conflict?.leader,
    diverged: state.diverged,
    transferee: leadership?.transferee,
    uncommittedBytes: leadership?.uncommittedBytes ?? 0,
    members,
  }
}
