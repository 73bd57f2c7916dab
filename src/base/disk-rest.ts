/**
 * Lets the disks of an idle node sleep. Regular work that needs a disk, but that nobody waits for, is done at the same
 * few times a day. See docs/decisions/0103-idle-nodes-rest.md.
 */
import { HOUR_MS, type MonotonicClock } from './clock.js'

/**
 * Time between two wake-ups of an idle disk. Drives are rated for some 50,000 starts; four a day stay far below that.
 */
export const DISK_REST_MS = 6 * HOUR_MS

/** Milliseconds until the monotonic clock reaches the next multiple of `everyMs`. Timers that use this fire together. */
export function untilMultipleOf(everyMs: number, clock: MonotonicClock): number {
  // Rounded up, so that a timer doesn't fire just before that time.
  return Math.ceil(everyMs - (clock.monotonicMs() % everyMs)) + 1
}

/** Whether the monotonic clock has reached a multiple of `everyMs` since `sinceMs`. */
export function hasPassedMultipleOf(
  everyMs: number,
  clock: MonotonicClock,
  sinceMs: number,
): boolean {
  return Math.floor(clock.monotonicMs() / everyMs) > Math.floor(sinceMs / everyMs)
}

/**
 * Tells when to save a record that changes all the time, but is not worth waking a disk for: regularly while the node
 * writes anyway, and otherwise every {@link DISK_REST_MS}.
 */
export class SaveSchedule {
  readonly #clock: MonotonicClock
  readonly #everyMs: number
  #savedMs: number
  #changes: number | undefined

  /** @param everyMs time between two saves on a node that writes */
  constructor(clock: MonotonicClock, everyMs: number) {
    this.#clock = clock
    this.#everyMs = everyMs
    this.#savedMs = clock.monotonicMs()
  }

  /**
   * Call it every few seconds.
   *
   * @param changes any number that changes when the node writes
   */
  isDue(changes: number): boolean {
    const isWriting = changes !== this.#changes
    this.#changes = changes
    if (isWriting && this.#clock.monotonicMs() - this.#savedMs >= this.#everyMs) return true
    return hasPassedMultipleOf(DISK_REST_MS, this.#clock, this.#savedMs)
  }

  noteSaved(): void {
    this.#savedMs = this.#clock.monotonicMs()
  }
}
