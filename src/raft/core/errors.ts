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
      leader === undefined
        ? 'no leader is known'
        : `this node is not the leader; the leader is ${leader}`,
      leader === undefined
        ? { hint: 'wait for a leader to be elected; a majority of the voters must be online' }
        : {},
    )
    this.leader = leader
  }
}
