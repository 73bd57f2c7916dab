import { assert } from '../../base/index.js'
import { Inflights } from './inflights.js'
import type { SnapshotMeta } from './types.js'

/**
 * - `probe`: the leader doesn't know where the two logs agree; it sends one append and waits for
 *   the answer.
 * - `replicate`: the logs agree; appends are sent without waiting, as far as the window allows.
 * - `snapshot`: the entries that the member needs were compacted away; no appends are sent until
 *   the outcome of the snapshot is reported.
 */
export type ProgressState = 'probe' | 'replicate' | 'snapshot'

export interface MemberProgressInit {
  next: number
  inflightMessagesMax: number
  inflightBytesMax: number
}

/** The leader's knowledge about one member's log. */
export class MemberProgress {
  /**
   * Highest index known to be on the member's disk. Decreases only when the member reports a damaged
   * log.
   */
  match = 0
  /** Next index to send. Invariant: match < next. */
  next: number
  /** Highest commit index that the member can know from the messages sent to it. */
  sentCommit = 0
  /** Size of the entries that were sent since an append last raised `sentCommit`. */
  unannouncedBytes = 0
  state: ProgressState = 'probe'
  /** Set only in state `snapshot`. */
  pendingSnapshot: SnapshotMeta | undefined
  /**
   * In state `snapshot`: the transfer was interrupted. It is requested again when the member is
   * next heard of.
   */
  interrupted = false
  /**
   * True when no append may be sent before the member answers: a probe is under way, or the window
   * is full.
   */
  paused = false
  /**
   * True when the next append is sent even if it is empty, because an earlier message may be lost.
   */
  appendDue = false
  /** Whether the member was heard of since the last quorum check. */
  recentActive = false
  /** Highest read round that the member confirmed in this leadership. */
  confirmedRound = 0
  /** Empty except in state `replicate`. */
  readonly inflights: Inflights

  constructor({ next, inflightMessagesMax, inflightBytesMax }: MemberProgressInit) {
    this.next = next
    this.inflights = new Inflights(inflightMessagesMax, inflightBytesMax)
  }

  /** True when no append may be sent now. */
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

  becomeProbe(): void {
    // After a completed snapshot, continue with the entry that follows it.
    const snapshotIndex = this.pendingSnapshot?.index ?? 0
    this.#reset('probe')
    this.next = Math.max(this.match, snapshotIndex) + 1
    this.sentCommit = Math.min(this.sentCommit, this.next - 1)
  }

  becomeReplicate(): void {
    this.#reset('replicate')
    this.next = this.match + 1
    this.sentCommit = Math.min(this.sentCommit, this.match)
  }

  becomeSnapshot(snapshot: SnapshotMeta): void {
    this.#reset('snapshot')
    this.pendingSnapshot = snapshot
    this.next = snapshot.index + 1
    this.sentCommit = snapshot.index
  }

  /** Notes that an append with `count` entries was sent. */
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
   * Notes that the member holds everything up to `index`. @returns whether that was unknown before
   */
  acknowledged(index: number): boolean {
    if (index <= this.match) return false
    this.match = index
    this.next = Math.max(this.next, index + 1)
    this.paused = false
    return true
  }

  /**
   * Handles a rejected append. Its `prevIndex` was `rejected`; the logs may agree up to `hint`.
   *
   * @returns false for an outdated answer
   */
  rejected(rejected: number, hint: number): boolean {
    if (this.state === 'snapshot') return false
    if (this.state === 'replicate') {
      if (rejected <= this.match) return false
      // An append between `match` and `next` was lost. Continue after `match`, the last entry known
      // to be there.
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
   * Handles a member that lost acknowledged entries to damage: nothing known about its log is valid
   * any longer.
   */
  lost(hint: number): void {
    this.match = 0
    this.becomeProbe()
    this.next = Math.max(1, hint + 1)
    this.sentCommit = 0
  }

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
