/** Handles items together that arrive at the same time, or while earlier ones are handled. */

export interface GatheringInit<T> {
  /** Chooses the items of the next batch. At least one waits. */
  choose(waiting: readonly T[]): T[]
  /** If this rejects, all items of the batch have failed. */
  handle(batch: readonly T[]): Promise<void>
  /**
   * Under load, a batch waits at most this long for the callers of the last one, which often come back with their next
   * items. Otherwise they would form two small batches that take turns. @default 0
   */
  lingerMs?: number
}

/** With fewer callers than this, a batch never waits. */
const CALLERS_MIN = 8

export class Gathering<T extends { failed(error: unknown): void }> {
  readonly #init: Required<GatheringInit<T>>
  #waiting: T[] = []
  #isRunning = false
  /** The number of items in the last batch, and of those that waited at its end. */
  #callers = 0
  /** Set while a batch waits for more items. */
  #stopLingering: (() => void) | undefined

  constructor({ lingerMs = 0, ...init }: GatheringInit<T>) {
    this.#init = { ...init, lingerMs }
  }

  /** Whether many callers have items now, or are expected back with their next ones. */
  get isBusy(): boolean {
    return this.#isRunning && Math.max(this.#callers, this.#waiting.length) >= CALLERS_MIN
  }

  add(item: T): void {
    if (this.#waiting.push(item) >= this.#callers) this.#stopLingering?.()
    if (!this.#isRunning) void this.#run()
  }

  async #run(): Promise<void> {
    this.#isRunning = true
    while (this.#waiting.length > 0) {
      await this.#linger()
      // Items that come together arrive in the same turn of the event loop.
      await new Promise(setImmediate)
      const batch = this.#init.choose(this.#waiting)
      const chosen = new Set(batch)
      this.#waiting = this.#waiting.filter((each) => !chosen.has(each))
      const isFull = this.#waiting.length > 0
      await this.#init.handle(batch).catch((error) => {
        for (const { failed } of batch) failed(error)
      })
      // Items that didn't fit into this batch have waited long enough.
      this.#callers = isFull ? 0 : batch.length + this.#waiting.length
    }
    // In the same turn as the last look at the queue, so that no item is left there.
    this.#isRunning = false
  }

  async #linger(): Promise<void> {
    const { lingerMs } = this.#init
    const callers = this.#callers
    if (lingerMs === 0 || callers < CALLERS_MIN || this.#waiting.length >= callers) return
    let timer: NodeJS.Timeout | undefined
    await new Promise<void>((resolve) => {
      this.#stopLingering = resolve
      timer = setTimeout(resolve, lingerMs)
    })
    clearTimeout(timer)
    this.#stopLingering = undefined
  }
}
