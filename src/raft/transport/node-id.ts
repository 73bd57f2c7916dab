import { DpsError } from '../../base/index.js'
import type { NodeId } from '../core/configuration.js'

/**
 * Builds a member's Raft ID from its peer ID and its incarnation. A node that was wiped has lost
 * its votes, so it must never come back under the same Raft ID.
 *
 * @param incarnation must be different each time this peer joins
 */
export function nodeIdOf(peerId: string, incarnation: number | string): NodeId {
  return `${peerId}:${incarnation}`
}

/**
 * Returns the peer ID part of a Raft ID.
 * @throws INVALID_ARGUMENT if the ID is not of the form `<peer id>:<incarnation>`
 */
export function peerOf(id: NodeId): string {
  const colon = id.lastIndexOf(':')
  if (colon < 1 || colon === id.length - 1) {
    throw new DpsError('INVALID_ARGUMENT', `invalid member id: ${id}`)
  }
  return id.slice(0, colon)
}
