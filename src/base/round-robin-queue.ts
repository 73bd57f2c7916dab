import { SerialQueue } from './serial-queue.js'

/**
 * Runs one task at a time, and lets the parties take turns. However many tasks one party adds, a task of another party
 * waits for at most one of them.
 */
export class RoundRobinQueue {
  readonly #shared = new SerialQueue()
  /** Each party has at most one task in the shared queue. Its other tasks wait here. */
  readonly #parties = new Map<string, { queue: SerialQueue; tasks: number }>()

  /** Settles like the task. @throws UNAVAILABLE after {@link close} */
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

  /** Refuses the tasks that wait behind others of their party, and resolves when the remaining ones have ended. */
  close(): Promise<void> {
    return this.#shared.close()
  }
}
