/**
 * Handles logs that have diverged. Raft rules out divergence only as long as no member loses
 * entries that it has acknowledged. See docs/internals/cluster.md#rollback-and-divergence.
 */
import type { NodeId } from './configuration.js'
import type { RaftState } from './node-state.js'
import type { EntryId, Message } from './types.js'

/**
 * The ReadIndex context with which a leader proves to a conflicting member that a majority follows
 * it.
 */
export const CONFLICT_CONTEXT = 'conflict'

export type LeaderMessage = Message & { type: 'append' | 'heartbeat' | 'snapshot' }

/**
 * Rejects a leader's message if it contradicts an entry that this node must keep. This node then
 * stops following that leader, and replies to each of its messages with the conflicting entry.
 *
 * @returns whether the message was rejected
 */
export function refuseConflict(state: RaftState, message: LeaderMessage): boolean {
  const { from, term } = message
  if (state.conflict?.term !== term || state.conflict.leader !== from) {
    const index = contradictedIndex(state, message)
    if (index === undefined) return false
    const { log } = state
    state.conflict = { leader: from, term, held: log.idAt(Math.max(index, log.first - 1)) }
    state.follow(term, undefined)
  }
  const { held } = state.conflict
  // Both sides have committed their own version, so the entries that this node lost belong to a
  // diverged branch. It must vote normally again, or its own side might never elect a leader.
  const commit = message.type === 'snapshot' ? message.snapshot.index : message.commit
  if (held.index <= Math.min(commit, state.log.committed)) state.healing = undefined
  state.send(from, { type: 'heartbeatReply', round: 0, held, conflict: true })
  return true
}

/**
 * Returns the index of a local entry that conflicts with the leader's message but must never be
 * replaced, or undefined if there is none. An entry must never be replaced if it is committed, or
 * if this same leader wrote it.
 */
function contradictedIndex({ log }: RaftState, message: LeaderMessage): number | undefined {
  const mustStay = (index: number) => index <= log.committed || log.term(index) === message.term
  const named = referencedEntry(message)
  if (named === undefined) return undefined
  if (log.hasOther(named) && mustStay(named.index)) return named.index
  // Terms never decrease in a log, so the leader's entry at the commit index is older too.
  const isOlder = named.term > 0 && named.term < log.term(log.committed)!
  if (isOlder && named.index > log.committed) return log.committed
  if (message.type !== 'append') return undefined
  const index = message.entries[log.firstNew(message.entries)]?.index
  return index !== undefined && mustStay(index) ? index : undefined
}

/** Returns the ID of the entry in the leader's log that a message refers to. */
export function referencedEntry(message: LeaderMessage): EntryId | undefined {
  if (message.type === 'heartbeat') return message.held
  if (message.type === 'snapshot') {
    return { index: message.snapshot.index, term: message.snapshot.term, checksum: 0 }
  }
  return { index: message.prevIndex, term: message.prevTerm, checksum: message.prevChecksum ?? 0 }
}

/**
 * Marks this node as diverged and fences it, once the leader that it rejected has proved that a
 * majority follows it.
 */
export function onConflictDecided(state: RaftState, from: NodeId): void {
  if (state.conflict?.term !== state.term || state.conflict.leader !== from) return
  state.diverged = true
  state.follow(state.term, undefined)
}

/**
 * Checks whether this node has rejected the candidate as a leader, and no later leader has changed
 * the candidate's log since.
 */
export function isRefusedCandidate(state: RaftState, from: NodeId, lastTerm: number): boolean {
  return state.conflict?.leader === from && lastTerm <= state.conflict.term
}
