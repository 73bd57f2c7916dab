/**
 * Lets small reads block the event loop for a moment. One that the system has cached takes about 10 µs there, while the
 * way through the thread pool costs twenty times as much and wakes two threads.
 */

/** Further reads of one turn of the event loop go to the thread pool, so that timers and sockets get their turn. */
const READS_PER_TURN = 128
/** A read that takes longer has waited for the disk. */
const SLOW_MS = 1
/** The event loop waits for the disk for at most this share of the time. */
const WAITING_SHARE = 0.05

export class QuickReads {
  readonly #now: () => number
  #inTurn = 0
  /** Monotonic time until which reads go to the thread pool. */
  #pausedUntilMs: number

  /** @param isAllowed false for a disk that may hang or sleep while the node goes on */
  constructor(isAllowed: boolean, now = () => performance.now()) {
    this.#now = now
    this.#pausedUntilMs = isAllowed ? Number.NEGATIVE_INFINITY : Number.POSITIVE_INFINITY
  }

  /** Whether this number of reads may be passed to {@link run} now. */
  allows(reads: number): boolean {
    return this.#inTurn + reads <= READS_PER_TURN && this.#now() >= this.#pausedUntilMs
  }

  run<T>(read: () => T): T {
    if (this.#inTurn++ === 0) setImmediate(() => this.#endTurn())
    const startedMs = this.#now()
    const value = read()
    const tookMs = this.#now() - startedMs
    if (tookMs > SLOW_MS) this.#pausedUntilMs = startedMs + tookMs / WAITING_SHARE
    return value
  }

  #endTurn(): void {
    this.#inTurn = 0
  }
}
