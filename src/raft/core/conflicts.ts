/**
 * Handles logs that contradict each other. Raft rules this out only while no member forgets what it
 * has acknowledged. See docs/decisions/0080-members-that-were-set-back.md.
 */
import type { NodeId } from './configuration.js'
import type { RaftState } from './node-state.js'
import type { EntryId, Message } from './types.js'

/** The context of the read round in which a leader proves that a majority follows it. */
export const CONFLICT_CONTEXT = 'conflict'

export type LeaderMessage = Message & { type: 'append' | 'heartbeat' | 'snapshot' }

/**
 * Refuses the message if its sender contradicts an entry that this node must keep. This node then
 * follows that leader no longer, and answers each of its messages with the entry.
 *
 * @returns whether the message was refused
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
  // Both have committed their version, so what this node has lost belongs to another past. It must
  // vote again, or its own side might never elect a leader.
  const commit = message.type === 'snapshot' ? message.snapshot.index : message.commit
  if (held.index <= Math.min(commit, state.log.committed)) state.healing = undefined
  state.send(from, { type: 'heartbeatReply', round: 0, held, conflict: true })
  return true
}

/**
 * The index of an entry that the leader has replaced although it must not: the entry is committed,
 * or this leader wrote it itself.
 */
function contradictedIndex({ log }: RaftState, message: LeaderMessage): number | undefined {
  const mustStay = (index: number) => index <= log.committed || log.term(index) === message.term
  const named = namedEntry(message)
  if (named === undefined) return undefined
  if (log.hasOther(named) && mustStay(named.index)) return named.index
  // Terms never decrease in a log, so the leader's entry at the commit index is older too.
  const isOlder = named.term > 0 && named.term < log.term(log.committed)!
  if (isOlder && named.index > log.committed) return log.committed
  if (message.type !== 'append') return undefined
  const index = message.entries[log.firstNew(message.entries)]?.index
  return index !== undefined && mustStay(index) ? index : undefined
}

/** The entry of the leader's log that the message refers to. */
export function namedEntry(message: LeaderMessage): EntryId | undefined {
  if (message.type === 'heartbeat') return message.held
  if (message.type === 'snapshot') {
    return { index: message.snapshot.index, term: message.snapshot.term, checksum: 0 }
  }
  return { index: message.prevIndex, term: message.prevTerm, checksum: message.prevChecksum ?? 0 }
}

/** Steps aside if the refused leader has shown that a majority follows it. */
export function onConflictDecided(state: RaftState, from: NodeId): void {
  if (state.conflict?.term !== state.term || state.conflict.leader !== from) return
  state.diverged = true
  state.follow(state.term, undefined)
}

/** Whether this candidate was refused as a leader, and no later leader has changed its log since. */
export function isRefusedCandidate(state: RaftState, from: NodeId, lastTerm: number): boolean {
  return state.conflict?.leader === from && lastTerm <= state.conflict.term
}
