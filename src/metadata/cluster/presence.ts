/**
 * Determines which members are online while there is no leader to record it. All functions are
 * pure.
 */
import type { NodeRecord } from '../../wire/state/types.js'
import { NODE_RECORDS, nodeKey } from '../members/index.js'
import { type Getter, StateValue } from '../state-machine/index.js'

export interface PresenceInput {
  /** Peer id of this node. */
  self: string
  /** Milliseconds since this node lost its leader. */
  leaderlessMs: number
  isConnected(peerId: string): boolean
  /**
   * Returns the age of a member's latest report in milliseconds, or undefined if it has sent none.
   */
  reportAgeMs(peerId: string): number | undefined
  /** The current cluster time. */
  nowMs: number
}

/**
 * A member counts as offline if it has not reported for this long. While there is no leader,
 * members report every second.
 */
const SILENT_MS = 5_000
/** Granularity to which a node's last-seen time is rounded. */
const SEEN_STEP_MS = 10_000

/**
 * Returns the node records with their states replaced by what this node observes itself. A member
 * counts as online only while its reports keep arriving. An open connection is not enough, because
 * it stays open when the other machine sleeps or hangs.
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
    // Reports were less frequent while there was a leader, so give the members a moment to send new
    // ones.
    const isUnsure = isConnected(peerId) && leaderlessMs < SILENT_MS
    if (isUnsure || state === 'offline') return record
    const seenMs = nowMs - (ageMs ?? leaderlessMs)
    const stateSinceMs = Math.round(seenMs / SEEN_STEP_MS) * SEEN_STEP_MS
    return { ...record, state: 'offline', stateSinceMs }
  })
}

/**
 * Overlays the state with the records from {@link recordsWithoutLeader}. Use it only for health
 * reporting, never as input to a cluster command.
 */
export function asObserved(state: Getter, records: readonly NodeRecord[]): Getter {
  const nodes = new Map(
    records.map((each) => [nodeKey(each.peerId), StateValue.ofRecord(each, NODE_RECORDS)]),
  )
  return { get: (key) => nodes.get(key) ?? state.get(key) }
}
