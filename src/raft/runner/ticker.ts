import type { MonotonicClock, Timers } from '../../base/index.js'

export interface TickerInit {
  tickMs: number
  /**
   * After a pause, at most this many missed ticks are made up for; the rest of the time is ignored.
   * With the number of ticks between two heartbeats, a busy node still keeps time, and a live
   * leader is heard of before an election starts.
   */
  catchUpTicks: number
  tick: () => void
  /** Checked after each tick. If it returns false, the ticker sleeps until `wake` is called. */
  needed: () => boolean
  /**
   * The number of coming ticks that needn't be on time. They are made up for before the tick after
   * them, or by `catchUp`. @default 0
   */
  deferrable?: () => number
}

export interface TickerComponents {
  clock: MonotonicClock
  timers: Timers
}

/**
 * Calls `tick` at regular times. Before each tick it lets the sockets be read, so that a heartbeat
 * that has already arrived is handled before an election starts.
 */
export class Ticker {
  readonly #components: TickerComponents
  readonly #init: TickerInit
  #cancel: (() => void) | undefined
  #nextMs = 0
  #running = false
  #asleep = false
  #lagMs = 0
  /** Ticks from `#nextMs` on for which the timer doesn't fire. */
  #deferred = 0
  /** Counts the timers, so that one which was replaced has no effect. */
  #timerNumber = 0

  constructor(components: TickerComponents, init: TickerInit) {
    this.#components = components
    this.#init = init
  }

  /** The greatest delay of a tick, in milliseconds. Halves with each tick. */
  get lagMs(): number {
    return this.#lagMs
  }

  start(): void {
    this.#running = true
    this.#begin()
  }

  /** Resumes ticking if the ticker sleeps. The first tick comes after a full interval. */
  wake(): void {
    if (this.#running && this.#asleep) this.#begin()
  }

  /**
   * Call it before the core gets anything but a tick. Makes up for the deferred ticks that are due,
   * and decides at the end of this turn which ticks can wait.
   */
  catchUp(): void {
    if (this.#deferred === 0 || !this.#running) return
    this.#cancel?.()
    const number = ++this.#timerNumber
    this.#makeUp()
    this.#skipPause()
    this.#components.timers.turn(() => {
      if (this.#running && number === this.#timerNumber) this.#arm()
    })
  }

  #begin(): void {
    this.#asleep = false
    this.#nextMs = this.#components.clock.monotonicMs() + this.#init.tickMs
    this.#arm()
  }

  stop(): void {
    this.#running = false
    this.#cancel?.()
  }

  #arm(): void {
    const { clock, timers } = this.#components
    const number = ++this.#timerNumber
    this.#deferred = Math.max(0, this.#init.deferrable?.() ?? 0)
    const dueMs = this.#nextMs + this.#deferred * this.#init.tickMs
    const delayMs = Math.max(0, dueMs - clock.monotonicMs())
    this.#cancel = timers.after(delayMs, () => void this.#fire(number, dueMs))
  }

  async #fire(number: number, dueMs: number): Promise<void> {
    const { clock, timers } = this.#components
    const lateMs = clock.monotonicMs() - dueMs
    await timers.settle()
    if (!this.#running || number !== this.#timerNumber) return
    this.#lagMs = Math.max(lateMs, this.#lagMs / 2)
    this.#makeUp()
    this.#nextMs += this.#init.tickMs
    this.#skipPause()
    this.#init.tick()
    if (!this.#running) return
    this.#asleep = !this.#init.needed()
    if (!this.#asleep) this.#arm()
  }

  #makeUp(): void {
    const { tickMs, tick } = this.#init
    const passed = Math.floor((this.#components.clock.monotonicMs() - this.#nextMs) / tickMs)
    const due = Math.min(this.#deferred, Math.max(0, passed + 1))
    // A timer that is late shows a pause, which may have begun before the deferred ticks.
    const paused = Math.max(0, passed - this.#deferred)
    this.#deferred = 0
    this.#nextMs += due * tickMs
    for (let left = due - paused; left > 0; left--) tick()
  }

  #skipPause(): void {
    const { tickMs, catchUpTicks } = this.#init
    const oldestMs = this.#components.clock.monotonicMs() - (catchUpTicks - 1) * tickMs
    this.#nextMs = Math.max(this.#nextMs, oldestMs)
  }
}
