/**
 * Group commit: batches items that arrive in the same turn of the event loop, or while an earlier
 * batch is being processed.
 */

export interface BatcherInit<Item, Result> {
  /**
   * Processes a batch and returns one result per item, in the same order. It may return an empty
   * array if all results are undefined. If it rejects, every item in the batch fails.
   */
  handle(batch: readonly Item[]): Promise<readonly (Result | Promise<Result>)[]>
  /**
   * Selects the next batch from the waiting items. If it selects none, the items wait until another
   * item arrives or a batch finishes.
   * @default all
   */
  choose?(waiting: readonly Item[]): readonly Item[]
  /**
   * Returns how many more milliseconds to wait for additional items before starting the next batch.
   * @default 0
   */
  delayMs?(waiting: readonly Item[]): number
  /**
   * Maximum number of batches processed concurrently.
   * @default 1
   */
  concurrency?: number
}

interface Caller<Result> {
  resolve(result: Result | Promise<Result>): void
  reject(error: unknown): void
}

/**
 * Collects individually submitted items into batches, and gives each caller the result for its own
 * item.
 */
export class Batcher<Item extends object, Result> {
  readonly #init: BatcherInit<Item, Result>
  readonly #waiting = new Map<Item, Caller<Result>>()
  #freeSlots: number
  #isScheduled = false
  #timer: NodeJS.Timeout | undefined

  constructor(init: BatcherInit<Item, Result>) {
    this.#init = init
    this.#freeSlots = init.concurrency ?? 1
  }

  /**
   * Queues an item for a batch and resolves with the item's result.
   * @param item must be a new object on each call, because items are tracked by identity
   */
  add(item: Item): Promise<Result> {
    return new Promise((resolve, reject) => {
      this.#waiting.set(item, { resolve, reject })
      this.wake()
    })
  }

  /**
   * Schedules a check for whether a batch can start. Call it when the result of `delayMs` may have
   * decreased.
   */
  wake(): void {
    if (this.#isScheduled || this.#waiting.size === 0 || this.#freeSlots === 0) return
    this.#isScheduled = true
    setImmediate(() => {
      this.#isScheduled = false
      this.#start()
    })
  }

  #start(): void {
    clearTimeout(this.#timer)
    while (this.#waiting.size > 0 && this.#freeSlots > 0) {
      const waiting = [...this.#waiting.keys()]
      const delayMs = this.#init.delayMs?.(waiting) ?? 0
      if (delayMs > 0) this.#timer = setTimeout(() => this.#start(), delayMs)
      const batch = delayMs > 0 ? [] : (this.#init.choose?.(waiting) ?? waiting)
      if (batch.length === 0) return
      const callers = batch.map((item) => this.#waiting.get(item)!)
      for (const item of batch) this.#waiting.delete(item)
      this.#run(batch).then(
        (results) => {
          for (const [at, { resolve }] of callers.entries()) resolve(results[at]!)
        },
        (error) => {
          for (const { reject } of callers) reject(error)
        },
      )
    }
  }

  async #run(batch: readonly Item[]): Promise<readonly (Result | Promise<Result>)[]> {
    this.#freeSlots--
    try {
      return await this.#init.handle(batch)
    } finally {
      this.#freeSlots++
      this.wake()
    }
  }
}

/**
 * Returns the longest prefix of `items` whose total size is at most `bytesMax`. The first item is
 * always included, even if it is larger.
 */
export function firstUpTo<Item extends { sizeBytes: number }>(
  bytesMax: number,
  items: readonly Item[],
): Item[] {
  let bytes = 0
  const end = items.findIndex(({ sizeBytes }) => {
    bytes += sizeBytes
    return bytes > bytesMax
  })
  return items.slice(0, end === -1 ? items.length : Math.max(1, end))
}
