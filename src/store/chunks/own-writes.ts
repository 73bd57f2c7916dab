/**
 * Tracks which records this process wrote recently. A repeated put doesn't read them back to verify
 * them, because the database has only just accepted them and bit rot is slow.
 */
import type { Clock } from '../../base/index.js'

/**
 * Number of times that the log's end position is sampled per `trustMs`. As a result, trust in a
 * record expires at most a sixth of `trustMs` too early.
 */
const MARKS = 6

/**
 * Determines from a record's sequence number whether this process wrote it within the last
 * `trustMs`.
 */
export class OwnWrites {
  readonly #clock: Clock
  readonly #trustMs: number
  /** Samples of the log's end position during the last `trustMs`, oldest first. */
  #marks: { atMs: number; sequence: number }[] = []

  /**
   * Creates a tracker with no recorded log positions.
   *
   * @param trustMs how long a record is trusted after it was written. 0 means that no record is
   *   trusted
   */
  constructor(clock: Clock, trustMs: number) {
    this.#clock = clock
    this.#trustMs = trustMs
  }

  /**
   * Checks whether this process wrote the record at `sequence` within the last `trustMs`.
   *
   * @param end the current end of the log
   */
  has(sequence: number, end: number): boolean {
    this.mark(end)
    const [oldest] = this.#marks
    return oldest !== undefined && sequence >= oldest.sequence
  }

  /**
   * Records the current end of the log, so that later records are known to be newer than this
   * moment. Call it when the log is opened.
   */
  mark(end: number): void {
    if (this.#trustMs === 0) return
    const atMs = this.#clock.monotonicMs()
    while (this.#marks.length > 0 && atMs - this.#marks[0]!.atMs >= this.#trustMs) {
      this.#marks.shift()
    }
    const last = this.#marks.at(-1)
    if (last === undefined || atMs - last.atMs >= this.#trustMs / MARKS) {
      this.#marks.push({ atMs, sequence: end })
    }
  }
}
