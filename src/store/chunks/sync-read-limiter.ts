/**
 * Allows small reads to block the event loop briefly. A synchronous read from the page cache takes
 * about 10 µs, whereas going through the thread pool costs twenty times as much and wakes two
 * threads.
 */

/**
 * Maximum number of synchronous reads per event loop turn. Additional reads go to the thread pool,
 * so that timers and sockets are not starved.
 */
const READS_PER_TURN = 128
/**
 * Duration above which a read is assumed to have waited for the disk instead of hitting the page
 * cache.
 */
const SLOW_MS = 1
/** Maximum fraction of time that the event loop may spend waiting for the disk. */
const WAITING_SHARE = 0.05

/** Rate-limits synchronous reads, and suspends them for a while after a slow one. */
export class SyncReadLimiter {
  readonly #now: () => number
  #inTurn = 0
  /** Monotonic time until which reads go to the thread pool. */
  #pausedUntilMs: number

  /**
   * Creates a limiter for one disk.
   *
   * @param isAllowed false disables synchronous reads, for a disk that may hang or spin down while
   *   the node keeps running
   */
  constructor(isAllowed: boolean, now = () => performance.now()) {
    this.#now = now
    this.#pausedUntilMs = isAllowed ? Number.NEGATIVE_INFINITY : Number.POSITIVE_INFINITY
  }

  /** Checks whether the given number of synchronous reads may be passed to {@link run} now. */
  allows(reads: number): boolean {
    return this.#inTurn + reads <= READS_PER_TURN && this.#now() >= this.#pausedUntilMs
  }

  /**
   * Runs a synchronous read and returns its result. If it was slow, synchronous reads are suspended
   * in proportion to its duration.
   */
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
