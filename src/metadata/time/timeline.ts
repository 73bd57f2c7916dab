/**
 * Decides which clock changes to trust (docs/decisions/0081-a-wrong-clock-makes-nothing-permanent.md). A clock that was set forward is
 * indistinguishable from a machine that was off for a long time. The time therefore follows a
 * forward jump immediately, but the jump stays unconfirmed for a while, and nothing is deleted
 * because of it. The time follows a backward jump immediately only if that undoes an unconfirmed
 * jump.
 *
 * All methods take `steadyMs`, the steady time: a millisecond counter that can't be set and that
 * continues across restarts.
 */
import { CLOCK_TOLERANCE_MS, DAY_MS, EARLIEST_MS, HOUR_MS } from '../../base/index.js'
import type { TimeShift } from '../commands/index.js'

export interface Jump {
  /** The time immediately after the clock jump, in milliseconds since the Unix epoch. */
  toMs: number
  sizeMs: number
  /** The steady time, in milliseconds, at which the clock jump becomes confirmed. */
  untilMs: number
  /**
   * How the jump occurred: while the node was `running`, before its `start`, or because the clock
   * was `set` to its first plausible date.
   */
  kind: 'running' | 'start' | 'set'
}

/** The persistent state of a {@link Timeline}. It is plain JSON. */
export interface TimelineState {
  /** Offset of the current time from the steady time, in milliseconds. */
  offsetMs: number
  /** The unconfirmed forward jumps, oldest first. */
  jumps: Jump[]
  /**
   * The steady time at which this node first took the time from its own clock, or undefined if it
   * took it from a cluster.
   */
  bornMs?: number | undefined
  /**
   * The steady time since which the clock has been showing a plausible date that is behind the
   * timeline.
   */
  behindSinceMs?: number | undefined
  /**
   * How far, in milliseconds, the time went back when a clock that was behind was finally trusted.
   */
  setBackMs?: number | undefined
  /** Set while the confirmed time in the replicated state is earlier than this node's. */
  dissent?: Dissent | undefined
}

/**
 * Records that the cluster time was moved back without this node noticing. Relative to the
 * timestamps that other nodes wrote, its own time then counts as a forward jump.
 */
interface Dissent extends Pick<Jump, 'toMs' | 'untilMs'> {
  /** Offset of the state's confirmed time from the steady time. */
  offsetMs: number
}

/**
 * Maximum number of unconfirmed clock jumps that are tracked separately. Beyond it, the oldest ones
 * are merged.
 */
const JUMPS_MAX = 32
/**
 * Minimum time, in milliseconds, for which a clock that has gone back must stay behind before it is
 * trusted.
 */
const BEHIND_MS_MIN = 30_000

/**
 * Returns how many milliseconds a clock jump of this size stays unconfirmed: a tenth of its size,
 * clamped to between one hour and 30 days, but never longer than the jump itself.
 */
function doubtMsOf(sizeMs: number): number {
  return Math.min(sizeMs, Math.max(HOUR_MS, sizeMs / 10), 30 * DAY_MS)
}

/**
 * Tracks the current time as an offset from the steady time, together with the clock jumps that are
 * not yet confirmed.
 */
export class Timeline {
  readonly state: TimelineState
  /**
   * The most recent clock change that revealed earlier timestamps to be wrong, and the steady time
   * at which it happened.
   */
  shift: (TimeShift & { atMs: number }) | undefined

  constructor(state: TimelineState) {
    this.state = state
  }

  /** Returns the current time on this timeline, including unconfirmed jumps. */
  now(steadyMs: number): number {
    return this.state.offsetMs + steadyMs
  }

  /**
   * Returns the clock jumps that are still unconfirmed, oldest first. Confirmed jumps are
   * discarded.
   */
  jumps(steadyMs: number): readonly Jump[] {
    const { state } = this
    if (state.jumps.length > 0) state.jumps = state.jumps.filter((jump) => jump.untilMs > steadyMs)
    return state.jumps
  }

  /** Returns the total size, in milliseconds, of the unconfirmed clock jumps since `sinceMs`. */
  unconfirmedMs(steadyMs: number, sinceMs: number): number {
    let totalMs = 0
    for (const { toMs, sizeMs } of this.jumps(steadyMs)) if (toMs > sinceMs) totalMs += sizeMs
    return totalMs
  }

  /** Returns `timeMs` minus the unconfirmed clock jumps since `sinceMs`. */
  confirmedMs(timeMs: number, steadyMs: number, sinceMs: number): number {
    const ownMs = timeMs - this.unconfirmedMs(steadyMs, sinceMs)
    const { dissent } = this.state
    const counts = dissent !== undefined && dissent.untilMs > steadyMs && dissent.toMs > sinceMs
    return counts ? Math.min(ownMs, dissent.offsetMs + steadyMs) : ownMs
  }

  /**
   * Compares this node's confirmed time with that of a new command, and records the disagreement in
   * `dissent` if this node is ahead.
   *
   * @param offsetMs the command's confirmed time, minus the earliest steady time at which it can
   *   have arrived
   */
  compare(offsetMs: number, steadyMs: number): void {
    const { state } = this
    const sizeMs = state.offsetMs - this.unconfirmedMs(steadyMs, 0) - offsetMs
    const isKnown =
      Math.abs(offsetMs - (state.dissent?.offsetMs ?? Number.NaN)) <= CLOCK_TOLERANCE_MS
    if (sizeMs <= CLOCK_TOLERANCE_MS) state.dissent = undefined
    else if (!isKnown) {
      state.dissent = { offsetMs, toMs: this.now(steadyMs), untilMs: steadyMs + doubtMsOf(sizeMs) }
    }
  }

  /**
   * Returns the steady time at which a clock that is behind by `behindMs` will be trusted, or
   * undefined if it never will be.
   */
  trustedAtMs(behindMs: number): number | undefined {
    const { behindSinceMs, bornMs = Number.NEGATIVE_INFINITY } = this.state
    if (behindSinceMs === undefined) return undefined
    // On a node that was set up recently, the initial time is no more trustworthy than the new one.
    const ageMs = Math.max(BEHIND_MS_MIN, behindSinceMs - bornMs)
    return behindSinceMs + Math.min(doubtMsOf(behindMs), ageMs)
  }

  /**
   * Updates the timeline with the clock's current reading.
   *
   * @param isBelieved true if other nodes have already accepted that the time goes back
   * @returns false if the clock is behind and is being ignored
   */
  follow(
    clockMs: number,
    steadyMs: number,
    { isAtStart = false, isBelieved = false } = {},
  ): boolean {
    const { state } = this
    const stepMs = clockMs - this.now(steadyMs)
    if (stepMs > CLOCK_TOLERANCE_MS) this.#jumpAhead(stepMs, steadyMs, isAtStart)
    if (stepMs < -CLOCK_TOLERANCE_MS && !this.#goBack(-stepMs, steadyMs, isBelieved)) return false
    state.behindSinceMs = undefined
    state.offsetMs = clockMs - steadyMs
    return true
  }

  #jumpAhead(sizeMs: number, steadyMs: number, isAtStart: boolean): void {
    const { state } = this
    const fromMs = this.now(steadyMs)
    const toMs = fromMs + sizeMs
    const isSet =
      (fromMs < EARLIEST_MS && toMs >= EARLIEST_MS) || this.#takesBackAll(sizeMs, steadyMs)
    if (isSet) {
      this.shift = { shiftMs: sizeMs, notBeforeMs: 0, atMs: steadyMs }
      state.setBackMs = undefined
      // The jump needs to stay unconfirmed only until the earlier timestamps have been corrected.
      state.jumps = [{ toMs, sizeMs, untilMs: steadyMs + HOUR_MS, kind: 'set' }]
      return
    }
    state.offsetMs += sizeMs
    this.doubt(sizeMs, steadyMs, isAtStart ? 'start' : 'running')
  }

  /**
   * Marks the last `sizeMs` of the time as unconfirmed, as if the clock had just jumped forward by
   * that much.
   */
  doubt(sizeMs: number, steadyMs: number, kind: Jump['kind']): void {
    const { state } = this
    const untilMs = steadyMs + doubtMsOf(sizeMs)
    state.jumps.push({ toMs: this.now(steadyMs), sizeMs, untilMs, kind })
    if (state.jumps.length <= JUMPS_MAX) return
    const [oldest, next] = [state.jumps.shift()!, state.jumps[0]!]
    next.sizeMs += oldest.sizeMs
    next.untilMs = Math.max(next.untilMs, oldest.untilMs)
  }

  /**
   * Checks whether a forward clock jump reverses an earlier backward jump that was large enough to
   * affect every timestamp of a recently created node.
   */
  #takesBackAll(sizeMs: number, steadyMs: number): boolean {
    const { setBackMs, bornMs } = this.state
    if (setBackMs === undefined || bornMs === undefined) return false
    return Math.abs(sizeMs - setBackMs) <= CLOCK_TOLERANCE_MS && sizeMs > 2 * (steadyMs - bornMs)
  }

  #goBack(sizeMs: number, steadyMs: number, isBelieved: boolean): boolean {
    const { state } = this
    const toMs = this.now(steadyMs) - sizeMs
    if (toMs < EARLIEST_MS) {
      state.behindSinceMs = undefined
      return false
    }
    const isDoubted = sizeMs <= this.unconfirmedMs(steadyMs, 0) + CLOCK_TOLERANCE_MS
    if (!isDoubted && !isBelieved) {
      state.behindSinceMs ??= steadyMs
      const believedMs = this.trustedAtMs(sizeMs)!
      // No jump is confirmed while the clock contradicts it.
      for (const jump of state.jumps) jump.untilMs = Math.max(jump.untilMs, believedMs + HOUR_MS)
      if (steadyMs < believedMs) return false
      state.setBackMs = sizeMs
    }
    let notBeforeMs = 0
    let leftMs = sizeMs
    while (leftMs > CLOCK_TOLERANCE_MS && state.jumps.length > 0) {
      const jump = state.jumps.pop()!
      const fromMs = jump.toMs - jump.sizeMs
      notBeforeMs = fromMs - CLOCK_TOLERANCE_MS
      const restMs = jump.sizeMs - leftMs
      leftMs = -restMs
      if (restMs <= CLOCK_TOLERANCE_MS) continue
      // What remains is a smaller jump that started at the same moment.
      const untilMs = Math.min(jump.untilMs, steadyMs + doubtMsOf(restMs))
      state.jumps.push({ ...jump, toMs: fromMs + restMs, sizeMs: restMs, untilMs })
    }
    const beyondMs = isDoubted || notBeforeMs <= 0 ? 0 : leftMs
    notBeforeMs = Math.max(0, notBeforeMs - beyondMs)
    this.shift = { shiftMs: -sizeMs, notBeforeMs, beyondMs, atMs: steadyMs }
    return true
  }
}
