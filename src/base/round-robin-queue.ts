import { SerialQueue } from './serial-queue.js'

/**
 * Runs one task at a time, serving the parties round-robin. No matter how many tasks one party
 * queues, another party's next task waits for at most one of them.
 */
export class RoundRobinQueue {
  readonly #shared = new SerialQueue()
  /**
   * Per-party queues. Each party has at most one task in the shared queue, and its other tasks wait
   * here.
   */
  readonly #parties = new Map<string, { queue: SerialQueue; tasks: number }>()

  /**
   * Queues `task` on behalf of `party` and returns its result.
   * @throws UNAVAILABLE after {@link close}
   */
  async run<T>(party: string, task: () => Promise<T>): Promise<T> {
    const own = this.#parties.get(party) ?? { queue: new SerialQueue(), tasks: 0 }
    this.#parties.set(party, own)
    own.tasks++
    try {
      return await own.queue.run(() => this.#shared.run(task))
    } finally {
      if (--own.tasks === 0) this.#parties.delete(party)
    }
  }

  /**
   * Closes the queue. Tasks that are waiting behind another task of the same party are rejected.
   * Resolves once the remaining tasks have finished.
   */
  close(): Promise<void> {
    return this.#shared.close()
  }
}
