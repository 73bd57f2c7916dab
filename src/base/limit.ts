/**
 * A concurrency limiter that runs tasks with a total weight of at most `max` at a time. Additional
 * tasks wait and start in FIFO order.
 */
export class Limit {
  readonly #max: number
  readonly #waiting: { weight: number; start(): void }[] = []
  #running = 0

  constructor(max: number) {
    this.#max = max
  }

  /**
   * Runs `work` as soon as there is capacity for it, and returns its result.
   *
   * @param weight an integer, such as a size in bytes. A task that exceeds the limit runs alone
   */
  async run<T>(work: () => Promise<T>, weight = 1): Promise<T> {
    if (this.#waiting.length === 0 && this.#fits(weight)) this.#running += weight
    else await new Promise<void>((start) => this.#waiting.push({ weight, start }))
    try {
      return await work()
    } finally {
      this.#running -= weight
      // Hand the capacity directly to the waiting tasks, so that a new task can't jump the queue.
      while (this.#waiting.length > 0 && this.#fits(this.#waiting[0]!.weight)) {
        const next = this.#waiting.shift()!
        this.#running += next.weight
        next.start()
      }
    }
  }

  #fits(weight: number): boolean {
    return this.#running === 0 || this.#running + weight <= this.#max
  }
}

/**
 * Runs `work` for every item, with a total weight of at most `max` at a time. Waits for all calls to
 * settle, and then rejects with the error of the first failed item, if any.
 */
export async function forEachConcurrently<T>(
  max: number,
  items: readonly T[],
  work: (item: T) => Promise<void>,
  weightOf: (item: T) => number = () => 1,
): Promise<void> {
  if (items.length === 0) return
  const limit = new Limit(max)
  const results = await Promise.allSettled(
    items.map((item) => limit.run(() => work(item), weightOf(item))),
  )
  for (const result of results) if (result.status === 'rejected') throw result.reason
}
