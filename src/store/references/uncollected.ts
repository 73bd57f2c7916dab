/** Counts, per account, the stored bytes that may be garbage. */
import type { SequenceRange } from '../chunks/keys.js'

/**
 * Tracks, per account, the number of stored bytes that garbage collection has not examined yet. The
 * counts are kept only in memory, and reset on restart.
 */
export class Uncollected {
  readonly #nextSequence: () => number
  readonly #totals = new Map<string, number>()
  /**
   * Per-account byte counts for each period between the starts of two garbage collection sweeps.
   */
  readonly #periods = new Set<SequenceRange & { bytes: Map<string, number> }>()
  #current: { from: number; bytes: Map<string, number> } | undefined

  constructor(nextSequence: () => number) {
    this.#nextSequence = nextSequence
  }

  /**
   * Returns the number of bytes that an account has stored and garbage collection has not examined
   * yet.
   */
  bytesOf(account: string): number {
    return this.#totals.get(account) ?? 0
  }

  /** Adds bytes to an account's count. Call it before the bytes are stored. */
  add(account: string, bytes: number): void {
    this.#current ??= { from: this.#nextSequence(), bytes: new Map() }
    for (const sums of [this.#current.bytes, this.#totals]) addTo(sums, account, bytes)
  }

  /**
   * Closes the current counting period. Call it when a sweep starts.
   *
   * @returns a function to call after a complete collection. It subtracts the bytes that were
   *   counted before the sweep, except those that a lease was protecting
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
