/**
 * Decides which changes of a clock to believe (docs/decisions/0081). A clock that was set ahead looks the same as a
 * machine that was off for a long time. So the time follows a jump ahead at once, but the jump stays unconfirmed for
 * a while, and nothing is deleted because of it. The time follows a jump back at once only if this takes back an
 * unconfirmed jump.
 *
 * All methods take `steadyMs`: a count of milliseconds that nobody can set, and that continues across restarts.
 */
import { CLOCK_TOLERANCE_MS, DAY_MS, EARLIEST_MS, HOUR_MS } from '../../base/index.js'
import type { TimeShift } from '../commands/index.js'

export interface Jump {
  /** The time directly after the jump. */
  toMs: number
  sizeMs: number
  /** The steady time at which the jump is confirmed. */
  untilMs: number
  /** `start`: it was there when the node started. `set`: the clock got its first possible date. */
  kind: 'running' | 'start' | 'set'
}

/** Plain JSON. */
export interface TimelineState {
  /** The time minus the steady time. */
  offsetMs: number
  /** The unconfirmed jumps, the oldest first. */
  jumps: Jump[]
  /** The steady time at which this node took its first time from its own clock. Undefined: from a cluster. */
  bornMs?: number | undefined
  /** The steady time since which the clock shows a possible date before the time. */
  behindSinceMs?: number | undefined
  /** How far the time went back when a clock that was behind was believed. */
  setBackMs?: number | undefined
  /** Set while the state has a confirmed time that is earlier than this node's. */
  dissent?: Dissent | undefined
}

/** The node has missed a step of the time. For the dates that others have written, its own time is a jump ahead. */
interface Dissent extends Pick<Jump, 'toMs' | 'untilMs'> {
  /** The state's confirmed time minus the steady time. */
  offsetMs: number
}

/** More jumps are merged. */
const JUMPS_MAX = 32
/** The shortest time for which a clock must stay behind until it is believed. */
const BEHIND_MS_MIN = 30_000

/** How long a jump of this size is doubted: a tenth of it, between an hour and 30 days, and at most its size. */
function doubtMsOf(sizeMs: number): number {
  return Math.min(sizeMs, Math.max(HOUR_MS, sizeMs / 10), 30 * DAY_MS)
}

export class Timeline {
  readonly state: TimelineState
  /** The latest step that has shown earlier dates to be wrong, with its steady time. */
  shift: (TimeShift & { atMs: number }) | undefined

  constructor(state: TimelineState) {
    this.state = state
  }

  now(steadyMs: number): number {
    return this.state.offsetMs + steadyMs
  }

  jumps(steadyMs: number): readonly Jump[] {
    const { state } = this
    if (state.jumps.length > 0) state.jumps = state.jumps.filter((jump) => jump.untilMs > steadyMs)
    return state.jumps
  }

  /** The total size of the unconfirmed jumps since the time `sinceMs`. */
  unconfirmedMs(steadyMs: number, sinceMs: number): number {
    let totalMs = 0
    for (const { toMs, sizeMs } of this.jumps(steadyMs)) if (toMs > sinceMs) totalMs += sizeMs
    return totalMs
  }

  /** The time without the unconfirmed jumps since the time `sinceMs`. */
  confirmedMs(timeMs: number, steadyMs: number, sinceMs: number): number {
    const ownMs = timeMs - this.unconfirmedMs(steadyMs, sinceMs)
    const { dissent } = this.state
    const counts = dissent !== undefined && dissent.untilMs > steadyMs && dissent.toMs > sinceMs
    return counts ? Math.min(ownMs, dissent.offsetMs + steadyMs) : ownMs
  }

  /** Takes the confirmed time of a new command, minus the earliest steady time at which it can have arrived. */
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

  /** The steady time at which a clock that is behind by `behindMs` is believed. Undefined: never. */
  believedAtMs(behindMs: number): number | undefined {
    const { behindSinceMs, bornMs = Number.NEGATIVE_INFINITY } = this.state
    if (behindSinceMs === undefined) return undefined
    // The first time of a young node has no more weight than the new one.
    const ageMs = Math.max(BEHIND_MS_MIN, behindSinceMs - bornMs)
    return behindSinceMs + Math.min(doubtMsOf(behindMs), ageMs)
  }

  /**
   * Takes what the clock shows now.
   *
   * @param isBelieved true if others have decided already that the time goes back
   * @returns false if the clock is behind, and the time continues without it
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
      // The doubt has to last only until the earlier dates are corrected.
      state.jumps = [{ toMs, sizeMs, untilMs: steadyMs + HOUR_MS, kind: 'set' }]
      return
    }
    state.offsetMs += sizeMs
    this.doubt(sizeMs, steadyMs, isAtStart ? 'start' : 'running')
  }

  /** Doubts the last `sizeMs` of the time, as after a jump just now. */
  doubt(sizeMs: number, steadyMs: number, kind: Jump['kind']): void {
    const { state } = this
    const untilMs = steadyMs + doubtMsOf(sizeMs)
    state.jumps.push({ toMs: this.now(steadyMs), sizeMs, untilMs, kind })
    if (state.jumps.length <= JUMPS_MAX) return
    const [oldest, next] = [state.jumps.shift()!, state.jumps[0]!]
    next.sizeMs += oldest.sizeMs
    next.untilMs = Math.max(next.untilMs, oldest.untilMs)
  }

  /** Whether this jump ahead takes back a step that has moved all dates of a young node. */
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
      const believedMs = this.believedAtMs(sizeMs)!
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
      // The rest is a smaller jump, which began at the same moment.
      const untilMs = Math.min(jump.untilMs, steadyMs + doubtMsOf(restMs))
      state.jumps.push({ ...jump, toMs: fromMs + restMs, sizeMs: restMs, untilMs })
    }
    const beyondMs = isDoubted || notBeforeMs <= 0 ? 0 : leftMs
    notBeforeMs = Math.max(0, notBeforeMs - beyondMs)
    this.shift = { shiftMs: -sizeMs, notBeforeMs, beyondMs, atMs: steadyMs }
    return true
  }
}
