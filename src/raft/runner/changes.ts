import type { Timers } from '../../base/index.js'
import type { Log } from '../../observability/index.js'

/** Notifies listeners of changes, and lets callers wait for a condition. */
export class Changes {
  readonly #listeners = new Set<() => void>()
  readonly #timers: Timers
  readonly #logger: Log

  constructor(timers: Timers, logger: Log) {
    this.#timers = timers
    this.#logger = logger
  }

  /**
   * Registers a listener to be called on each change.
   * @returns a function that removes the listener
   */
  on(listener: () => void): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }

  /**
   * Calls all listeners. An error in one listener is logged, and doesn't affect the others or the
   * caller.
   */
  emit(): void {
    for (const listener of [...this.#listeners]) {
      try {
        listener()
      } catch (error) {
        this.#logger.error({ err: error }, 'a replica change listener threw an error')
      }
    }
  }

  /**
   * Waits until a condition holds, checking it immediately and after each change.
   * @returns whether the condition became true within `timeoutMs`
   */
  until(holds: () => boolean, timeoutMs: number): Promise<boolean> {
    if (holds()) return Promise.resolve(true)
    return new Promise((resolve) => {
      const settle = () => {
        cancel()
        remove()
        resolve(holds())
      }
      const cancel = this.#timers.after(timeoutMs, settle)
      const remove = this.on(() => {
        if (holds()) settle()
      })
    })
  }
}
