/** The source of time, passed in so that tests and the simulator can control it. */
export interface Clock {
  /** Wall clock, milliseconds since the epoch. May jump. */
  now(): number
  /** Milliseconds since an arbitrary start. Never goes back. */
  monotonicMs(): number
}

export const systemClock: Clock = {
  now: () => Date.now(),
  monotonicMs: () => performance.now(),
}

export const MINUTE_MS = 60_000
export const HOUR_MS = 60 * MINUTE_MS
export const DAY_MS = 24 * HOUR_MS

/** The longest delay of `setTimeout`. With a longer one it fires at once. */
export const TIMER_MS_MAX = 2 ** 31 - 1

/**
 * Timers, passed in so that tests and the simulator can control them. Timers that are due at the
 * same moment run in the order in which they were set.
 */
export interface Timers {
  /**
   * Calls `run` once, at the earliest after `delayMs`.
   * @returns a function that cancels the timer; it has no effect later
   */
  after(delayMs: number, run: () => void): () => void
  /**
   * Calls `run` after the other callbacks of this event-loop turn, so that it can handle all the
   * work that they queued at once.
   */
  turn(run: () => void): void
  /**
   * Resolves when the data that already waits in the sockets has been read. Node.js runs timers
   * before it reads sockets: after a busy moment, a timeout can fire although the answer has
   * arrived.
   */
  settle(): Promise<void>
}

export const systemTimers: Timers = {
  after: (delayMs, run) => {
    const timer = setTimeout(run, delayMs)
    return () => clearTimeout(timer)
  },
  turn: (run) => void setImmediate(run),
  // The first setImmediate may run before the poll phase. The second one certainly runs after it.
  settle: () => new Promise((resolve) => setImmediate(() => setImmediate(resolve))),
}

export const systemTime = { clock: systemClock, timers: systemTimers }
