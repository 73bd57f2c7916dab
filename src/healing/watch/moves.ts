/** Tracks the periods in which nodes were fetching the cluster's files, for `/admin/rebalances`. */

/**
 * A period during which one node had files to fetch. Times are in milliseconds since the Unix
 * epoch.
 */
export interface Move {
  /** Peer id of the node that is fetching. */
  peerId: string
  startedAtMs: number
  /** Time at which the move finished, or undefined while it is in progress. */
  endedAtMs: number | undefined
  /** Highest value that `leftBytes` has reached during this move. */
  totalBytes: number
  leftBytes: number
}

const FINISHED_MAX = 100

/** Keeps the moves in progress and the 100 most recently finished ones in memory. */
export class Moves {
  readonly #running = new Map<string, Move>()
  #finished: Move[] = []

  /**
   * Starts, updates and finishes moves based on how many bytes each node still has to fetch. Call
   * it regularly.
   */
  update(nodes: readonly { peerId: string; pendingBytes: number }[], nowMs: number): void {
    const pending = new Map(nodes.map(({ peerId, pendingBytes }) => [peerId, pendingBytes]))
    for (const [peerId, move] of this.#running) {
      if (pending.get(peerId)) continue
      this.#running.delete(peerId)
      this.#finished.push({ ...move, leftBytes: 0, endedAtMs: nowMs })
    }
    this.#finished = this.#finished.slice(-FINISHED_MAX)
    for (const [peerId, leftBytes] of pending) {
      if (leftBytes === 0) continue
      const known = this.#running.get(peerId)
      const { startedAtMs = nowMs, totalBytes = 0 } = known ?? {}
      const move = { startedAtMs, totalBytes: Math.max(totalBytes, leftBytes) }
      this.#running.set(peerId, { peerId, ...move, leftBytes, endedAtMs: undefined })
    }
  }

  /** Lists the moves in progress, followed by the finished moves, most recent first. */
  list(): Move[] {
    return [...this.#running.values(), ...this.#finished.toReversed()]
  }
}
