import type { NodeId } from './configuration.js'
import { Reads } from './reads.js'

/** State that exists only while this node is the leader. It is created afresh for each term. */
export class Leadership {
  /**
   * The index that must be applied before another configuration change may start. Initially the
   * last index of the log that this leader inherited, because that log may contain an earlier
   * leader's change.
   */
  pendingConfiguration: number
  /** Total size, in bytes, of the entries above the commit index, including their overhead. */
  uncommittedBytes: number
  /**
   * The target of the leadership transfer in progress, during which proposals are rejected. Cleared
   * when the transfer succeeds, or after an election timeout.
   */
  transferee: NodeId | undefined
  /** Whether `timeoutNow` has been sent, so that it isn't sent again for every acknowledgement. */
  transferSent = false
  /**
   * Whether the log contains this leader's own removal or demotion. Nothing is appended after that
   * entry. If only this node held later entries, its log would be longer than those of the voters
   * that must elect the next leader, and it would deny them its vote.
   */
  leaving = false
  /**
   * Number of ticks since an append was last sent solely to announce a new commit index. Starts at
   * infinity, so that the first announcement is not delayed.
   */
  ticksSinceAnnounced = Number.POSITIVE_INFINITY
  readonly reads = new Reads()

  constructor(last: number, uncommittedBytes: number) {
    this.pendingConfiguration = last
    this.uncommittedBytes = uncommittedBytes
  }
}
