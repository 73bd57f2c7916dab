/**
 * Target time for processing one piece. It is long enough for a busy disk and a distant peer, yet
 * short enough that little work remains after the last byte has been read.
 */
const WORK_MS = 150
const RUNNING_MIN = 2

/**
 * An adaptive limit on the number of pieces from one source that are processed concurrently. It
 * increases by one when a piece finishes within 150 ms, and otherwise decreases by one, to a
 * minimum of two. The limit therefore tracks the speed of the disks and peers.
 */
export class ConcurrencyLimit {
  readonly #running = new Set<Promise<void>>()
  #runningMax = RUNNING_MIN

  /**
   * Counts `work` as running until it settles.
   *
   * @param work may reject; the caller is responsible for handling the error
   */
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

  /** Waits until the limit allows another piece to start. */
  async acquire(): Promise<void> {
    while (this.#running.size >= this.#runningMax) await Promise.race(this.#running)
  }
}
