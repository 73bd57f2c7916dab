import { DpsError } from '../../base/index.js'
import type { NodeId } from './configuration.js'

/**
 * Thrown when an operation requires the leader and this node is not the leader. The code is
 * UNAVAILABLE, and nothing has been appended. `leader` is the node to retry on, if known.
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
