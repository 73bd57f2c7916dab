import { DpsError } from './errors.js'

/** Runs tasks one at a time, in the order in which they were added. */
export class SerialQueue {
  #last: Promise<void> = Promise.resolve()
  #isClosed = false

  /**
   * Queues `task` and returns its result. A failed task doesn't prevent later tasks from running.
   *
   * @throws UNAVAILABLE after {@link close}
   */
  run<T>(task: () => Promise<T>): Promise<T> {
    if (this.#isClosed) {
      return Promise.reject(
        new DpsError('UNAVAILABLE', 'this component of the node has been shut down'),
      )
    }
    const result = this.#last.then(task)
    this.#last = result.then(ignore, ignore)
    return result
  }

  /** Resolves once all tasks queued before this call have finished. */
  settled(): Promise<void> {
    return this.#last
  }

  /** Stops accepting new tasks, and resolves once the queued tasks have finished. */
  close(): Promise<void> {
    this.#isClosed = true
    return this.#last
  }
}

function ignore(): void {}
