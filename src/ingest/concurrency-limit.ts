/**
 * Target time, in milliseconds, for processing one buffer of input. It is long enough to allow for
 * a busy disk and a distant peer, yet short enough that little work remains after the last byte has
 * been read.
 */
const WORK_MS = 150
const RUNNING_MIN = 2

/**
 * An adaptive limit on how many buffers from one source are processed concurrently. The limit
 * increases by one when a buffer finishes within 150 ms, and otherwise decreases by one, to a
 * minimum of two. It therefore tracks the speed of the disks and peers.
 */
export class ConcurrencyLimit {
  readonly #running = new Set<Promise<void>>()
  #runningMax = RUNNING_MIN

  /**
   * Holds one concurrency slot until `work` settles, then adjusts the limit based on how long it
   * took.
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

  /** Waits until a concurrency slot is free. */
  async acquire(): Promise<void> {
    while (this.#running.size >= this.#runningMax) await Promise.race(this.#running)
  }
}
