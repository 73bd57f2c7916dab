import type { NodeId } from './configuration.js'

interface PendingRead {
  context: string
  from: NodeId
  /** The leader's commit index when this read's heartbeat round started. */
  index: number
  /** The heartbeat round that will confirm this read, or 0 until that round starts. */
  round: number
}

export interface ConfirmedRead {
  context: string
  from: NodeId
  index: number
}

/**
 * The ReadIndex requests pending on a leader (Ongaro's dissertation, section 6.4). All reads that
 * arrive between two rounds share one round of heartbeats. Replies from a majority prove that no
 * newer leader had been elected when the reads arrived, without relying on clocks.
 */
export class Reads {
  /** The pending reads in ascending order of round. Reads without a round come last. */
  #pending: PendingRead[] = []
  /**
   * Number of ReadIndex heartbeat rounds started so far. Confirming a round also confirms all
   * earlier ones.
   */
  #round = 0
  #waiting = 0

  /** Sequence number of the most recently started ReadIndex round, or 0 before the first. */
  get round(): number {
    return this.#round
  }

  /** Number of reads that have not been confirmed yet. */
  get size(): number {
    return this.#pending.length
  }

  /** Whether any reads are waiting for a heartbeat round to start. */
  get hasWaiting(): boolean {
    return this.#waiting > 0
  }

  /** Queues a read from the member `from` for the next heartbeat round. */
  add(context: string, from: NodeId): void {
    this.#pending.push({ context, from, index: 0, round: 0 })
    this.#waiting++
  }

  /**
   * Starts a heartbeat round for all waiting reads, and returns its number. `commit` must be an
   * index that this leader committed in its own term.
   */
  startRound(commit: number): number {
    this.#round++
    for (const read of this.#pending.slice(this.#pending.length - this.#waiting)) {
      read.round = this.#round
      read.index = commit
    }
    this.#waiting = 0
    return this.#round
  }

  /** Removes and returns the reads of all heartbeat rounds up to and including `round`. */
  confirm(round: number): ConfirmedRead[] {
    let count = 0
    for (const read of this.#pending) {
      if (read.round === 0 || read.round > round) break
      count++
    }
    return this.#pending.splice(0, count)
  }
}
