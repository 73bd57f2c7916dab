/** Counts the bytes of each account that may be garbage. */
import type { SequenceRange } from '../chunks/keys.js'

/** For each account, the stored bytes that garbage collection hasn't examined yet. A restart forgets the counts. */
export class Uncollected {
  readonly #nextSequence: () => number
  readonly #totals = new Map<string, number>()
  /** The counts between the beginnings of two sweeps. */
  readonly #periods = new Set<SequenceRange & { bytes: Map<string, number> }>()
  #current: { from: number; bytes: Map<string, number> } | undefined

  constructor(nextSequence: () => number) {
    this.#nextSequence = nextSequence
  }

  bytesOf(account: string): number {
    return this.#totals.get(account) ?? 0
  }

  /** Call it before the bytes are stored. */
  add(account: string, bytes: number): void {
    this.#current ??= { from: this.#nextSequence(), bytes: new Map() }
    for (const sums of [this.#current.bytes, this.#totals]) addTo(sums, account, bytes)
  }

  /**
   * Call it when a sweep begins.
   *
   * @returns a function to call after a complete collection. It forgets the bytes that were counted before the sweep,
   * except those that a lease has protected
   */
  beginSweep(isLeased: (range: SequenceRange) => boolean): () => void {
    if (this.#current) this.#periods.add({ ...this.#current, to: this.#nextSequence() })
    this.#current = undefined
    const examined = [...this.#periods].filter((period) => !isLeased(period))
    return () => {
      for (const period of examined) {
        if (!this.#periods.delete(period)) continue
        for (const [account, bytes] of period.bytes) addTo(this.#totals, account, -bytes)
      }
    }
  }
}

function addTo(sums: Map<string, number>, account: string, bytes: number): void {
  const sum = (sums.get(account) ?? 0) + bytes
  if (sum === 0) sums.delete(account)
  else sums.set(account, sum)
}
