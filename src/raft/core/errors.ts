import { DpsError } from '../../base/index.js'
import type { NodeId } from './configuration.js'

/**
 * Thrown when only the leader can do this. Its code is UNAVAILABLE, and nothing was appended. `leader` is the node to
 * ask instead, if known.
 */
export class NotLeaderError extends DpsError {
  readonly leader: NodeId | undefined

  constructor(leader: NodeId | undefined) {
    super(
      'UNAVAILABLE',
      leader === undefined ? 'no leader is known' : `the leader is ${leader}`,
      leader === undefined
        ? { hint: 'wait until a leader is elected; this needs a majority of the voters online' }
        : {},
    )
    this.leader = leader
  }
}
