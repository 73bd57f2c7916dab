/** The source of time, passed in so that tests and the simulator can control it. */
export interface Clock {
  /** Wall clock, milliseconds since the epoch. May jump. */
  now(): number
  /** Milliseconds since an arbitrary start. Never goes back. */
  monotonicMs(): number
  /** See {@link confirmedNow}. Missing if the clock accepts every jump at once. */
  confirmedNow?(sinceMs: number): number
  /** True while `now` is an estimate without a wall clock. It then lacks the time for which the machine was off. */
  isEstimated?(): boolean
}

/**
 * Returns `now` without the forward jumps that are not confirmed yet, in milliseconds since the epoch. Code that
 * deletes by a date must use this time, because a wrong clock must not delete anything.
 *
 * @param sinceMs the start of the period whose expiry is checked. Earlier jumps don't shorten it. 0 if it is not known
 */
export function confirmedNow(clock: Pick<Clock, 'now' | 'confirmedNow'>, sinceMs = 0): number {
  return clock.confirmedNow?.(sinceMs) ?? clock.now()
}

/** For parts that only measure durations. */
export type MonotonicClock = Pick<Clock, 'monotonicMs'>
/** For parts that only need the date. */
export type WallClock = Pick<Clock, 'now'>

export const systemClock: Clock = {
  now: () => Date.now(),
  monotonicMs: () => performance.now(),
}

/** The time in nanoseconds since the epoch, as files have it. */
export function nowNs(clock: WallClock = systemClock): bigint {
  return BigInt(Math.floor(clock.now())) * 1_000_000n
}

export const MINUTE_MS = 60_000
export const HOUR_MS = 60 * MINUTE_MS
export const DAY_MS = 24 * HOUR_MS

/** Larger than the differences between correctly set clocks. */
export const CLOCK_TOLERANCE_MS = MINUTE_MS
/** Milliseconds since the epoch. This program was written later, so a clock that shows an earlier date is wrong. */
export const EARLIEST_MS = Date.UTC(2026, 0, 1)

/** Whether the date of a past event must be from a wrong clock: it is in the future, or before {@link EARLIEST_MS}. */
export function isWrongDate(dateMs: number, nowMs: number): boolean {
  return nowMs >= EARLIEST_MS && (dateMs > nowMs + CLOCK_TOLERANCE_MS || dateMs < EARLIEST_MS)
}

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
    // Newer versions of Node.js print a warning for a time that has passed.
    const timer = setTimeout(run, Math.max(0, delayMs))
    return () => clearTimeout(timer)
  },
  turn: (run) => void setImmediate(run),
  // The first setImmediate may run before the poll phase. The second one certainly runs after it.
  settle: () => new Promise((resolve) => setImmediate(() => setImmediate(resolve))),
}

export const systemTime = { clock: systemClock, timers: systemTimers }

/**
 * A monotonic clock that leaves out most of the time in which the process was paused or its machine suspended. It must
 * be read regularly: of the time between two readings, at most `gapMsMax` count.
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
