import type { Log } from '../../observability/index.js'

/**
 * Tracks fire-and-forget tasks so that the host can wait for them when it stops. Failures are only
 * logged.
 */
export class BackgroundWork {
  readonly #log: Log
  readonly #stopping: AbortSignal
  readonly #running = new Set<Promise<unknown>>()

  constructor(log: Log, stopping: AbortSignal) {
    this.#log = log
    this.#stopping = stopping
  }

  /**
   * Tracks a task until it settles. A failure is logged at debug level unless the host is stopping.
   */
  run(work: Promise<unknown>): void {
    const quiet = work
      .catch((err: unknown) => {
        if (!this.#stopping.aborted) this.#log.debug({ err }, 'background work failed')
      })
      .finally(() => this.#running.delete(quiet))
    this.#running.add(quiet)
  }

  /** Waits for all tasks that are currently running to settle. Never rejects. */
  async settled(): Promise<void> {
    await Promise.allSettled(this.#running)
  }
}
