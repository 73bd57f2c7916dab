/**
 * A concurrency limiter that runs at most `max` tasks at a time. Additional tasks wait and start in
 * FIFO order.
 */
export class Limit {
  readonly #max: number
  readonly #waiting: (() => void)[] = []
  #running = 0

  constructor(max: number) {
    this.#max = max
  }

  /** Runs `work` as soon as a slot is free and returns its result. */
  async run<T>(work: () => Promise<T>): Promise<T> {
    if (this.#running >= this.#max)
      await new Promise<void>((resolve) => this.#waiting.push(resolve))
    else this.#running++
    try {
      return await work()
    } finally {
      // Hand the slot directly to the next waiting task, so that a new task can't jump the queue.
      const next = this.#waiting.shift()
      if (next === undefined) this.#running--
      else next()
    }
  }
}

/**
 * Runs `work` for every item, at most `max` at a time. Waits for all calls to settle, and then
 * rejects with the error of the first failed item, if any.
 */
export async function forEachConcurrently<T>(
  max: number,
  items: readonly T[],
  work: (item: T) => Promise<void>,
): Promise<void> {
  if (items.length === 0) return
  const limit = new Limit(max)
  const results = await Promise.allSettled(items.map((item) => limit.run(() => work(item))))
  for (const result of results) if (result.status === 'rejected') throw result.reason
}
