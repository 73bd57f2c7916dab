/** Runs at most `max` tasks at the same time. Further tasks wait and start in order. */
export class Limit {
  readonly #max: number
  readonly #waiting: (() => void)[] = []
  #running = 0

  constructor(max: number) {
    this.#max = max
  }

  async run<T>(work: () => Promise<T>): Promise<T> {
    if (this.#running >= this.#max)
      await new Promise<void>((resolve) => this.#waiting.push(resolve))
    else this.#running++
    try {
      return await work()
    } finally {
      // Passes the slot directly to the next waiting task, so that a new one can't overtake it.
      const next = this.#waiting.shift()
      if (next === undefined) this.#running--
      else next()
    }
  }
}

/** Runs the work for all items, `max` at a time. Rejects with the first error when all have ended. */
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
