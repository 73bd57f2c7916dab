import { assert } from '../../base/index.js'
import { Inflights } from './inflights.js'
import type { SnapshotMeta } from './types.js'

/**
 * The leader's replication mode for one member:
 * - `probe`: the leader doesn't know where the two logs match, so it sends one append and waits for
 *   the reply.
 * - `replicate`: the logs match, so appends are pipelined as far as the in-flight window allows.
 * - `snapshot`: the entries that the member needs have been compacted. No appends are sent until
 *   the outcome of the snapshot transfer is reported.
 */
export type ProgressState = 'probe' | 'replicate' | 'snapshot'

export interface MemberProgressInit {
  next: number
  inflightMessagesMax: number
  inflightBytesMax: number
}

/** The leader's view of one member's replication progress (etcd's `Progress`). */
export class MemberProgress {
  /**
   * Highest index known to be persisted on the member (`matchIndex`). Decreases only when the
   * member reports a corrupt log.
   */
  match = 0
  /** Index of the next entry to send (`nextIndex`). Invariant: match < next. */
  next: number
  /** Highest commit index that the member could have learned from the messages sent to it. */
  sentCommit = 0
  /** Total size, in bytes, of the entries sent since an append last raised `sentCommit`. */
  unannouncedBytes = 0
  state: ProgressState = 'probe'
  /** The snapshot being sent to the member. Set only in the `snapshot` state. */
  pendingSnapshot: SnapshotMeta | undefined
  /**
   * Whether the snapshot transfer was interrupted. It is resumed when the member next responds.
   * Only used in the `snapshot` state.
   */
  interrupted = false
  /**
   * Whether appends are paused until the member replies, because a probe is outstanding or the
   * in-flight window is full.
   */
  paused = false
  /**
   * Whether to send the next append even if it is empty, for example because an earlier message may
   * have been lost.
   */
  appendDue = false
  /** Whether the member has responded since the last quorum check. */
  recentActive = false
  /** Highest ReadIndex round that the member has confirmed in this leader's term. */
  confirmedRound = 0
  /** The unacknowledged appends. Always empty outside the `replicate` state. */
  readonly inflights: Inflights

  constructor({ next, inflightMessagesMax, inflightBytesMax }: MemberProgressInit) {
    this.next = next
    this.inflights = new Inflights(inflightMessagesMax, inflightBytesMax)
  }

  /** Whether sending appends to this member is currently blocked. */
  get isPaused(): boolean {
    return this.state === 'snapshot' || this.paused
  }

  #reset(state: ProgressState): void {
    this.state = state
    this.paused = false
    this.appendDue = false
    this.interrupted = false
    this.pendingSnapshot = undefined
    this.inflights.clear()
  }

  /**
   * Switches to the `probe` state, starting after the last entry that the member is known to have.
   */
  becomeProbe(): void {
    // After a completed snapshot, continue with the entry that follows it.
    const snapshotIndex = this.pendingSnapshot?.index ?? 0
    this.#reset('probe')
    this.next = Math.max(this.match, snapshotIndex) + 1
    this.sentCommit = Math.min(this.sentCommit, this.next - 1)
  }

  /** Switches to the `replicate` state, pipelining appends from `match + 1`. */
  becomeReplicate(): void {
    this.#reset('replicate')
    this.next = this.match + 1
    this.sentCommit = Math.min(this.sentCommit, this.match)
  }

  /** Switches to the `snapshot` state, which pauses appends while `snapshot` is being sent. */
  becomeSnapshot(snapshot: SnapshotMeta): void {
    this.#reset('snapshot')
    this.pendingSnapshot = snapshot
    this.next = snapshot.index + 1
    this.sentCommit = snapshot.index
  }

  /** Records that an append with `count` entries was sent. */
  sent(count: number, bytes: number, commit: number): void {
    const last = this.next - 1 + count
    if (this.state === 'replicate') {
      if (count > 0) {
        this.next += count
        this.inflights.add(last, bytes)
      }
      this.paused = this.inflights.full
    } else {
      assert(this.state === 'probe', 'nothing is appended during a snapshot')
      this.paused = true
    }
    this.appendDue = false
    this.unannouncedBytes = commit > this.sentCommit ? 0 : this.unannouncedBytes + bytes
    this.sentCommit = Math.max(this.sentCommit, Math.min(commit, last))
  }

  /**
   * Records that the member has persisted all entries up to `index`.
   * @returns whether this advanced `match`
   */
  acknowledged(index: number): boolean {
    if (index <= this.match) return false
    this.match = index
    this.next = Math.max(this.next, index + 1)
    this.paused = false
    return true
  }

  /**
   * Handles a rejected append. `rejected` is that append's `prevIndex`, and `hint` is the highest
   * index at which the logs may match.
   *
   * @returns false if the rejection is stale
   */
  rejected(rejected: number, hint: number): boolean {
    if (this.state === 'snapshot') return false
    if (this.state === 'replicate') {
      if (rejected <= this.match) return false
      // An append between `match` and `next` was lost. Resume after `match`, the last entry that
      // the member is known to have.
      this.becomeProbe()
      return true
    }
    if (this.next - 1 !== rejected) return false
    this.next = Math.max(Math.min(rejected, hint + 1), this.match + 1)
    this.sentCommit = Math.min(this.sentCommit, this.next - 1)
    this.paused = false
    return true
  }

  /**
   * Resets the progress of a member that has lost acknowledged entries, because nothing known about
   * its log is valid any longer. Probing restarts at `hint`.
   */
  lost(hint: number): void {
    this.match = 0
    this.becomeProbe()
    this.next = Math.max(1, hint + 1)
    this.sentCommit = 0
  }

  /**
   * Asserts the invariants of this member's replication state. `last` is the last index of the
   * leader's log.
   */
  check(last: number): void {
    assert(this.match < this.next, 'the next entry to send comes after the last acknowledged one')
    assert(this.match <= last, 'a follower has no entries that the leader lacks')
    assert(
      (this.state === 'snapshot') === (this.pendingSnapshot !== undefined),
      'a snapshot is pending only in state snapshot',
    )
    assert(
      this.state === 'replicate' || this.inflights.count === 0,
      'appends are in flight only in state replicate',
    )
  }
}
