/** A number of rows that is counted once, and then follows the changes. */
import type { SerialQueue } from '../../base/index.js'

export class RunningCount {
  readonly #writes: SerialQueue
  readonly #count: () => Promise<number>
  /** The sum of all changes so far. */
  #changed = 0
  /** The number of rows without these changes. */
  #base: Promise<number> | undefined

  /**
   * @param writes runs all calls of {@link change}. They don't wait for the count
   * @param count counts the rows that exist at the moment of its call
   */
  constructor(writes: SerialQueue, count: () => Promise<number>) {
    this.#writes = writes
    this.#count = count
  }

  async get(): Promise<number> {
    this.#base ??= this.#countBase()
    return (await this.#base) + this.#changed
  }

  /** @param by the number of rows that the write adds; negative if it removes some */
  async change(by: number, write: Promise<void>): Promise<void> {
    await write.catch((error) => this.#forget(error))
    this.#changed += by
  }

  async #countBase(): Promise<number> {
    const { changed, rows } = await this.#writes.run(async () => ({
      changed: this.#changed,
      rows: this.#count().catch((error) => this.#forget(error)),
    }))
    return (await rows) - changed
  }

  /** A write that has failed may have reached the disk all the same. */
  #forget(error: unknown): never {
    this.#base = undefined
    throw error
  }
}
