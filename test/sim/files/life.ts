import { DpsError } from '../../../src/base/index.js'
import type { Rng } from '../random.js'
import type { World } from '../world.js'

/** One process of a node. After its end, nothing that it waits for happens any more. */
export class Life {
  isOver = false
  /** Calls of other nodes that wait for this process. */
  readonly #waiting = new Set<() => void>()
  readonly #world: World
  readonly #random: Rng

  constructor(world: World, random: Rng) {
    this.#world = world
    this.#random = random
  }

  end(): void {
    this.isOver = true
    for (const lost of this.#waiting) lost()
  }

  /** Like the promise, but rejects if the process ends first. */
  race<T>(work: Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      const lost = () => reject(new DpsError('UNAVAILABLE', 'the node is offline'))
      if (this.isOver) lost()
      this.#waiting.add(lost)
      work.then(resolve, reject).finally(() => this.#waiting.delete(lost))
    })
  }

  /** Never resolves after the end of the process. */
  async check(): Promise<void> {
    // A shared promise would keep every ended process in memory.
    if (this.isOver) await new Promise<never>(() => {})
  }

  /** Waits as long as a disk takes to sync a write. */
  async disk(): Promise<void> {
    await this.#world.sleep(this.#random.exponential(300))
    await this.check()
  }
}
