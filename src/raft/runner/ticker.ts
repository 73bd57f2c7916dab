import type { MonotonicClock, Timers } from '../../base/index.js'

export interface TickerInit {
  tickMs: number
  /**
   * Maximum number of missed ticks to replay after a pause; the rest of the time is skipped. If
   * this equals the heartbeat interval, a busy node still keeps time, and it hears from a live
   * leader before it would start an election.
   */
  catchUpTicks: number
  tick: () => void
  /** Checked after each tick. If it returns false, the ticker sleeps until `wake` is called. */
  needed: () => boolean
  /**
   * Returns the number of upcoming ticks that may be delayed. They are replayed before the next
   * tick that is on time, or by `catchUp`.
   * @default 0
   */
  deferrable?: () => number
}

export interface TickerComponents {
  clock: MonotonicClock
  timers: Timers
}

/**
 * Calls `tick` at regular intervals. Before each tick it lets pending socket I/O run, so that a
 * heartbeat that has already arrived is handled before an election can start.
 */
export class Ticker {
  readonly #components: TickerComponents
  readonly #init: TickerInit
  #cancel: (() => void) | undefined
  #nextMs = 0
  #running = false
  #asleep = false
  #lagMs = 0
  /** Number of deferred ticks, starting at `#nextMs`. The timer doesn't fire for them. */
  #deferred = 0
  /** Sequence number of the current timer, so that a superseded timer has no effect. */
  #timerNumber = 0

  constructor(components: TickerComponents, init: TickerInit) {
    this.#components = components
    this.#init = init
  }

  /** The largest recent delay of a tick, in milliseconds. It decays by half with each tick. */
  get lagMs(): number {
    return this.#lagMs
  }

  /** Starts ticking. The first tick comes after a full interval. */
  start(): void {
    this.#running = true
    this.#begin()
  }

  /** Resumes ticking if the ticker is asleep. The first tick comes after a full interval. */
  wake(): void {
    if (this.#running && this.#asleep) this.#begin()
  }

  /**
   * Replays the deferred ticks that are due, and decides at the end of this event loop iteration
   * which ticks can be deferred next. Call this before giving the core any input other than a tick.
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

  /** Stops ticking and cancels the pending timer. */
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
    // A late timer indicates a pause, which may have begun before the deferred ticks.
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
