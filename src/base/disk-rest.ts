/**
 * Lets the disks of an idle node spin down. Periodic background work that needs a disk is aligned
 * so that it all runs together, a few times a day. See docs/internals/modules.md#idle-nodes.
 */
import { HOUR_MS, type MonotonicClock } from './clock.js'

/**
 * Interval between wake-ups of an idle disk. Hard drives are rated for about 50,000 spin-ups, and
 * four a day stays far below that.
 */
export const DISK_IDLE_INTERVAL_MS = 6 * HOUR_MS

/**
 * Returns the milliseconds until the monotonic clock reaches the next multiple of `everyMs`. Timers
 * that use this delay fire together.
 */
export function untilMultipleOf(everyMs: number, clock: MonotonicClock): number {
  // Round up, so that the timer doesn't fire just before the boundary.
  return Math.ceil(everyMs - (clock.monotonicMs() % everyMs)) + 1
}

/** Checks whether the monotonic clock has crossed a multiple of `everyMs` since `sinceMs`. */
export function hasPassedMultipleOf(
  everyMs: number,
  clock: MonotonicClock,
  sinceMs: number,
): boolean {
  return Math.floor(clock.monotonicMs() / everyMs) > Math.floor(sinceMs / everyMs)
}

/**
 * Decides when to save a record that changes constantly but is not worth waking a disk for. A save
 * is due at regular intervals while the node is writing anyway, and otherwise every
 * {@link DISK_IDLE_INTERVAL_MS}.
 */
export class SaveSchedule {
  readonly #clock: MonotonicClock
  readonly #everyMs: number
  #savedMs: number
  #changes: number | undefined

  /**
   * Creates a schedule that treats the record as just saved.
   * @param everyMs the interval between saves while the node is writing
   */
  constructor(clock: MonotonicClock, everyMs: number) {
    this.#clock = clock
    this.#everyMs = everyMs
    this.#savedMs = clock.monotonicMs()
  }

  /**
   * Checks whether the record should be saved now. Call it every few seconds.
   *
   * @param changes any number that changes whenever the node writes
   */
  isDue(changes: number): boolean {
    const isWriting = changes !== this.#changes
    this.#changes = changes
    if (isWriting && this.#clock.monotonicMs() - this.#savedMs >= this.#everyMs) return true
    return hasPassedMultipleOf(DISK_IDLE_INTERVAL_MS, this.#clock, this.#savedMs)
  }

  /** Records that a save has just happened, which restarts the interval. */
  noteSaved(): void {
    this.#savedMs = this.#clock.monotonicMs()
  }
}
