/** A clock and timers that only move when the test says so. */
export class ManualTime {
  nowMs = 0
  #timers: { atMs: number; run: () => void }[] = []
  readonly clock = { monotonicMs: () => this.nowMs }
  readonly timers = {
    after: (delayMs: number, run: () => void) => {
      const timer = { atMs: this.nowMs + delayMs, run }
      this.#timers.push(timer)
      return () => {
        this.#timers = this.#timers.filter((other) => other !== timer)
      }
    },
  }

  get pending(): number {
    return this.#timers.length
  }

  /** The time of the next timer. Infinite if there is none. */
  get nextMs(): number {
    return Math.min(...this.#timers.map(({ atMs }) => atMs))
  }

  goTo(ms: number): void {
    for (;;) {
      const [next] = this.#timers.sort((a, b) => a.atMs - b.atMs)
      if (next === undefined || next.atMs > ms) break
      this.#timers.shift()
      this.nowMs = next.atMs
      next.run()
    }
    this.nowMs = ms
  }
}
