/** Combines single lookups into one call of LevelDB, because each call wakes a thread, which costs 80 µs. */
import type { Digest } from '../content/index.js'

export class Lookups<T> {
  readonly #findAll: (digests: readonly Digest[]) => Promise<T[]>
  #next: { digests: Digest[]; found: Promise<T[]> } | undefined

  constructor(findAll: (digests: readonly Digest[]) => Promise<T[]>) {
    this.#findAll = findAll
  }

  async find(digest: Digest): Promise<T> {
    return (await this.findAll([digest]))[0] as T
  }

  /** All lookups that are requested in the same event-loop turn share one call. */
  async findAll(wanted: readonly Digest[]): Promise<T[]> {
    this.#next ??= this.#begin()
    const { digests, found } = this.#next
    const from = digests.length
    for (const digest of wanted) digests.push(digest)
    return (await found).slice(from, from + wanted.length)
  }

  #begin(): { digests: Digest[]; found: Promise<T[]> } {
    const digests: Digest[] = []
    const found = new Promise<void>((resolve) => setImmediate(resolve)).then(() => {
      this.#next = undefined
      return this.#findAll(digests)
    })
    return { digests, found }
  }
}
