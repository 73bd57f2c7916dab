/** Group commit: handles items together that arrive at the same time, or while earlier ones are handled. */

export interface BatcherInit<T> {
  /** Chooses the items of the next batch. At least one waits. */
  choose(waiting: readonly T[]): T[]
  /** If this rejects, all items of the batch have failed. */
  handle(batch: readonly T[]): Promise<void>
}

/** From this number of callers on, the node counts as busy. */
const CALLERS_MIN = 8

export class Batcher<T extends { failed(error: unknown): void }> {
  readonly #init: BatcherInit<T>
  #waiting: T[] = []
  #isRunning = false
  /** The number of items in the last batch, and of those that waited at its end. */
  #callers = 0

  constructor(init: BatcherInit<T>) {
    this.#init = init
  }

  /** Whether many callers have items now, or are expected back with their next ones. */
  get isBusy(): boolean {
    return this.#isRunning && Math.max(this.#callers, this.#waiting.length) >= CALLERS_MIN
  }

  add(item: T): void {
    this.#waiting.push(item)
    if (!this.#isRunning) void this.#run()
  }

  async #run(): Promise<void> {
    this.#isRunning = true
    while (this.#waiting.length > 0) {
      // Items that come together arrive in the same turn of the event loop.
      await new Promise(setImmediate)
      const batch = this.#init.choose(this.#waiting)
      const chosen = new Set(batch)
      this.#waiting = this.#waiting.filter((each) => !chosen.has(each))
      await this.#init.handle(batch).catch((error) => {
        for (const { failed } of batch) failed(error)
      })
      this.#callers = batch.length + this.#waiting.length
    }
    // In the same turn as the last look at the queue, so that no item is left there.
    this.#isRunning = false
  }
}
