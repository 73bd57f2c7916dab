/** Remembers which nodes have fetched files of the cluster, for `/admin/rebalances`. */

/** A period in which one node had files of the cluster to fetch. Times are milliseconds since the epoch. */
export interface Move {
  /** The node that fetches. */
  peerId: string
  startedAtMs: number
  /** Undefined while it is running. */
  endedAtMs: number | undefined
  /** The highest value that `leftBytes` has had. */
  totalBytes: number
  leftBytes: number
}

const FINISHED_MAX = 100

export class Moves {
  readonly #running = new Map<string, Move>()
  #finished: Move[] = []

  /** Call this regularly with what each node still has to fetch. */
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

  /** The running ones first, then the finished ones, the latest first. */
  list(): Move[] {
    return [...this.#running.values(), ...this.#finished.toReversed()]
  }
}
