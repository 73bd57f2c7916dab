/** A source of time. It is injected so that tests and the simulator can control it. */
export interface Clock {
  /**
   * Returns the wall-clock time in milliseconds since the epoch. It may jump in either direction.
   */
  now(): number
  /**
   * Returns the milliseconds elapsed since an arbitrary starting point. The value never decreases.
   */
  monotonicMs(): number
  /**
   * Returns the wall-clock time without unconfirmed forward jumps; see {@link confirmedNow}. Clocks
   * that accept every jump immediately omit this method.
   */
  confirmedNow?(sinceMs: number): number
  /**
   * Returns true while `now` is only an estimate because no usable wall clock is available. The
   * estimate doesn't include the time during which the machine was off.
   */
  isEstimated?(): boolean
}

/**
 * Returns the current time, in milliseconds since the epoch, excluding forward clock jumps that
 * have not been confirmed yet. Code that deletes data by age must use this time, so that a wrong
 * clock never causes a deletion.
 *
 * @param sinceMs the start of the period being checked for expiry, or 0 if unknown. Jumps before
 *   that time don't affect the period
 */
export function confirmedNow(clock: Pick<Clock, 'now' | 'confirmedNow'>, sinceMs = 0): number {
  return clock.confirmedNow?.(sinceMs) ?? clock.now()
}

/** A clock for components that only measure durations. */
export type MonotonicClock = Pick<Clock, 'monotonicMs'>
/** A clock for components that only need the current date and time. */
export type WallClock = Pick<Clock, 'now'>

export const systemClock: Clock = {
  now: () => Date.now(),
  monotonicMs: () => performance.now(),
}

/** Returns the current time in nanoseconds since the epoch, the unit of file timestamps. */
export function nowNs(clock: WallClock = systemClock): bigint {
  return BigInt(Math.floor(clock.now())) * 1_000_000n
}

export const MINUTE_MS = 60_000
export const HOUR_MS = 60 * MINUTE_MS
export const DAY_MS = 24 * HOUR_MS

/** Tolerated clock skew, in milliseconds. Correctly set clocks differ by less than this. */
export const CLOCK_TOLERANCE_MS = MINUTE_MS
/**
 * Earliest plausible date, in milliseconds since the epoch. It predates this program, so a clock
 * that shows an earlier date must be wrong.
 */
export const EARLIEST_MS = Date.UTC(2026, 0, 1)

/**
 * Checks whether the timestamp of a past event must have come from a wrong clock, because it is in
 * the future or before {@link EARLIEST_MS}.
 */
export function isWrongDate(dateMs: number, nowMs: number): boolean {
  return nowMs >= EARLIEST_MS && (dateMs > nowMs + CLOCK_TOLERANCE_MS || dateMs < EARLIEST_MS)
}

/**
 * Maximum delay that `setTimeout` supports, in milliseconds. With a longer delay, the timer fires
 * immediately.
 */
export const TIMER_MS_MAX = 2 ** 31 - 1

/**
 * Timer functions, injected so that tests and the simulator can control them. Timers that are due
 * at the same time run in the order in which they were set.
 */
export interface Timers {
  /**
   * Calls `run` once, after at least `delayMs` milliseconds.
   * @returns a function that cancels the timer, and does nothing if the timer has already fired
   */
  after(delayMs: number, run: () => void): () => void
  /**
   * Calls `run` after the other callbacks of this event-loop turn, so that it can handle all the
   * work that they queued at once.
   */
  turn(run: () => void): void
  /**
   * Resolves once the data already waiting in the sockets has been read. Node.js runs timers before
   * it polls sockets, so after a busy period a timeout can fire even though the response has
   * arrived.
   */
  settle(): Promise<void>
}

export const systemTimers: Timers = {
  after: (delayMs, run) => {
    // Newer versions of Node.js print a warning for a negative delay.
    const timer = setTimeout(run, Math.max(0, delayMs))
    return () => clearTimeout(timer)
  },
  turn: (run) => void setImmediate(run),
  // The first setImmediate may run before the poll phase. The second is guaranteed to run after it.
  settle: () => new Promise((resolve) => setImmediate(() => setImmediate(resolve))),
}

export const systemTime = { clock: systemClock, timers: systemTimers }

/**
 * Wraps a monotonic clock so that it excludes most of the time during which the process was paused
 * or the machine was suspended. The clock must be read regularly, because it advances by at most
 * `gapMsMax` between two readings.
 */
export function withoutPauses(clock: MonotonicClock, gapMsMax: number): MonotonicClock {
  let readMs = clock.monotonicMs()
  let totalMs = 0
  return {
    monotonicMs() {
      const nowMs = clock.monotonicMs()
      totalMs += Math.min(nowMs - readMs, gapMsMax)
      readMs = nowMs
      return totalMs
    },
  }
}
