/** Decides which members answer while no leader records it. Pure. */
import type { NodeRecord } from '../../wire/state/types.js'
import { type Getter, StateValue } from '../machine/index.js'
import { NODE_RECORDS, nodeKey } from '../members/index.js'

export interface PresenceInput {
  /** The peer id of this node. */
  self: string
  /** Milliseconds since this node lost its leader. */
  leaderlessMs: number
  isConnected(peerId: string): boolean
  /** Age of the member's latest report in milliseconds. Undefined if it has sent none. */
  reportAgeMs(peerId: string): number | undefined
  /** The time of the cluster. */
  nowMs: number
}

/** Without a leader, members report every second. This many milliseconds without a report are silence. */
const SILENT_MS = 5_000
/** The precision of the time at which a node was last heard of. */
const SEEN_STEP_MS = 10_000

/**
 * Returns the records with the states that this node observes itself. An open connection proves nothing: it stays open
 * when the other machine sleeps or hangs. So a member is online only while its reports arrive.
 */
export function recordsWithoutLeader(
  records: readonly NodeRecord[],
  { self, leaderlessMs, isConnected, reportAgeMs, nowMs }: PresenceInput,
): NodeRecord[] {
  return records.map((record) => {
    const { peerId, state } = record
    if (state === 'removed') return record
    const ageMs = reportAgeMs(peerId)
    const isHeard = peerId === self || (isConnected(peerId) && (ageMs ?? Infinity) < SILENT_MS)
    if (isHeard) return state === 'joining' ? record : { ...record, state: 'online' }
    // With a leader, reports were rarer. The members need a moment to send new ones.
    const isUnsure = isConnected(peerId) && leaderlessMs < SILENT_MS
    if (isUnsure || state === 'offline') return record
    const seenMs = nowMs - (ageMs ?? leaderlessMs)
    const stateSinceMs = Math.round(seenMs / SEEN_STEP_MS) * SEEN_STEP_MS
    return { ...record, state: 'offline', stateSinceMs }
  })
}

/** The state with the records of {@link recordsWithoutLeader}. For the health, and never for a command of the cluster. */
export function asObserved(state: Getter, records: readonly NodeRecord[]): Getter {
  const nodes = new Map(
    records.map((each) => [nodeKey(each.peerId), StateValue.ofRecord(each, NODE_RECORDS)]),
  )
  return { get: (key) => nodes.get(key) ?? state.get(key) }
}
