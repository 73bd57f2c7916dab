/** Group commit: handles items together that arrive in the same turn of the event loop, or while earlier ones are handled. */

export interface BatcherInit<Item, Result> {
  /** Returns the result of each item, in their order; none if they are all undefined. If it rejects, all items of the batch have failed. */
  handle(batch: readonly Item[]): Promise<readonly (Result | Promise<Result>)[]>
  /** Chooses the next batch. If it is empty, the items wait until another one arrives or a batch ends. @default all */
  choose?(waiting: readonly Item[]): readonly Item[]
  /** For how many milliseconds the next batch should still wait for further items. @default 0 */
  delayMs?(waiting: readonly Item[]): number
  /** The most batches at the same time. @default 1 */
  concurrency?: number
}

interface Caller<Result> {
  resolve(result: Result | Promise<Result>): void
  reject(error: unknown): void
}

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

  /** @param item a new object for each call */
  add(item: Item): Promise<Result> {
    return new Promise((resolve, reject) => {
      this.#waiting.set(item, { resolve, reject })
      this.wake()
    })
  }

  /** Call it when `delayMs` may have become shorter. */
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

/** The first items whose sizes add up to at most `bytesMax`, and at least one. */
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
