/**
 * Time within which work should end. It is long enough for a busy disk and a distant peer, and so short that little is
 * left to do after the last byte.
 */
const WORK_MS = 150
const RUNNING_MIN = 2

/**
 * An adaptive limit for the pieces of one source that are processed at the same time. It grows by one when a piece ends
 * within 150 ms, and otherwise shrinks by one, down to two. So it follows the speed of the disks and peers.
 */
export class ConcurrencyLimit {
  readonly #running = new Set<Promise<void>>()
  #runningMax = RUNNING_MIN

  /** Counts the work as running until it settles. @param work may reject: the caller handles that */
  add(work: Promise<unknown>): void {
    const sinceMs = performance.now()
    const end = () => {
      this.#running.delete(running)
      const isSlow = performance.now() - sinceMs > WORK_MS
      this.#runningMax = Math.max(RUNNING_MIN, this.#runningMax + (isSlow ? -1 : 1))
    }
    const running: Promise<void> = work.then(end, end)
    this.#running.add(running)
  }

  /** Waits until the next piece may begin. */
  async acquire(): Promise<void> {
    while (this.#running.size >= this.#runningMax) await Promise.race(this.#running)
  }
}
