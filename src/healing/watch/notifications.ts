/**
 * Decides which notifications are due on one channel, without any I/O.
 *
 * A problem is raised once it has lasted for the delay of its kind, and cleared by the member that
 * raised it. Members list what they have raised in their reports, and take turns: each waits longer
 * than the one before it, and skips what another one has raised. A notification therefore arrives
 * once if all is well, and still arrives if the leader is gone, hung or can't reach the receiver.
 *
 * A problem is raised again if it gets worse: if it becomes critical, turns into a worse kind, or
 * its count doubles. Only the last can happen often, so those messages get further and further apart.
 */
import { DAY_MS, MINUTE_MS } from '../../base/index.js'
import {
  type Alert,
  alertOf,
  isListed,
  NEVER,
  PROBLEM_KINDS,
  type Problem,
} from '../../health/index.js'

/** A problem that this member has raised and not cleared yet. It is saved as JSON. */
export interface RaisedAlert extends Pick<Problem, 'origin' | 'place' | 'count'> {
  alert: Alert
  /** Model and serial number of the disk concerned. */
  hardware?: string | undefined
  /** Number of times that it was raised again because it got worse. */
  repeats?: number
  /** Ids of the consequences that the notification included, for as long as they last. */
  includes: string[]
}

export interface Notification extends RaisedAlert {
  event: 'raised' | 'cleared'
  /** The consequences that began together with the problem. */
  related: Alert[]
}

/** What a member knows when it decides about notifications. */
export interface Situation {
  /** All current problems, including superseded ones. */
  problems: readonly Problem[]
  /** How long this member waits for those before it, in milliseconds. */
  turnMs: number
  /** Returns how long a problem must have lasted before its delay even begins. May be infinite. */
  holdMs(problem: Problem): number
  isRaisedElsewhere(id: string): boolean
  hardwareOf(problem: Problem): string | undefined
  /** Whether this member has been running for long enough, and can see the drive. */
  isInformed: boolean
  /** Checks whether a problem that is no longer listed is known to have ended. */
  confirmsEnd(raised: RaisedAlert): boolean
}

/** A problem that disappears for less time than this has not ended. It spans two polls. */
const GAP_MS = 15_000
/** Longer than a restart, during which a member keeps its claims without seeing the problems. */
const BLIND_MS = 15 * MINUTE_MS
/**
 * Maximum number of times per day that the same problem of a device is raised, because the device
 * itself controls when its problems begin and end.
 */
const DEVICE_ALERTS_A_DAY = 3
/**
 * Minimum time before a problem is raised again for a higher count. It is multiplied after each such
 * message, up to a day.
 */
const REPEAT = { firstMs: MINUTE_MS, factor: 5 }

/** Tracks how long each problem has lasted, and which ones were raised on one channel. */
export class Notifications {
  readonly #raised: Map<string, RaisedAlert>
  /** For each id, when the problem was first and last seen, and when its delay began. */
  readonly #seen = new Map<string, { firstMs: number; sinceMs: number; lastMs: number }>()
  /** When each problem was last raised, if that was since the start. */
  readonly #raisedAtMs = new Map<string, number>()
  #deviceAlerts: { id: string; atMs: number }[] = []
  /** When this member could last see the drive, and for how long it has not. */
  #informedAtMs: number | undefined
  #blindMs = 0

  constructor(raised: readonly RaisedAlert[] = []) {
    this.#raised = new Map(raised.map((each) => [each.alert.id, each]))
  }

  /** The problems that this member has raised and not cleared yet. */
  get raised(): RaisedAlert[] {
    return [...this.#raised.values()]
  }

  /**
   * Returns the ids that no other member should raise now. A member that is unable to clear its
   * problems stops claiming those that it no longer sees, so that a recurrence is not muted.
   */
  claimsForOthers(): string[] {
    return this.#claimedIds().filter((id) => this.#blindMs < BLIND_MS || this.#seen.has(id))
  }

  #claimedIds(): string[] {
    const recent = this.#deviceAlerts.map(({ id }) => id)
    const limited = recent.filter(
      (id) => recent.filter((other) => other === id).length >= DEVICE_ALERTS_A_DAY,
    )
    const raised = this.raised.flatMap(({ alert, includes }) => [alert.id, ...includes])
    return [...new Set([...raised, ...limited])]
  }

  /**
   * Records the current problems, and returns the next notification that is due.
   * @param nowMs monotonic time
   */
  next(situation: Situation, nowMs: number): Notification | undefined {
    const { problems, turnMs, holdMs, isRaisedElsewhere, isInformed, confirmsEnd } = situation
    this.#deviceAlerts = this.#deviceAlerts.filter(({ atMs }) => nowMs - atMs < DAY_MS)
    if (isInformed || this.#informedAtMs === undefined) this.#informedAtMs = nowMs
    this.#blindMs = nowMs - this.#informedAtMs
    const claimed = new Set(this.#claimedIds())
    const unsent = problems.filter(
      (problem) =>
        isListed(problem) &&
        nowMs - (this.#seen.get(problem.id)?.firstMs ?? nowMs) >= holdMs(problem) &&
        problem.delayMs !== NEVER &&
        (this.#hasWorsened(problem, nowMs) ||
          !(claimed.has(problem.id) || isRaisedElsewhere(problem.id))),
    )
    const causes = unsent.filter((problem) => !unsent.some((other) => follows(problem, other)))
    this.#track(problems, causes, nowMs)
    const due = causes.find(
      (problem) => nowMs - this.#seen.get(problem.id)!.sinceMs >= problem.delayMs + turnMs,
    )
    if (due !== undefined) {
      const { origin, place, count } = due
      const before = this.#raised.get(due.id)
      const repeats = before === undefined ? 0 : (before.repeats ?? 0) + 1
      const details = { origin, place, count, repeats, hardware: situation.hardwareOf(due) }
      const related = unsent.filter((each) => follows(each, due)).map((each) => alertOf(each))
      const includes = [...(before?.includes ?? []), ...related.map(({ id }) => id)]
      return { event: 'raised', alert: alertOf(due), ...details, includes, related }
    }
    if (!isInformed) return undefined
    for (const each of this.raised) each.includes = each.includes.filter((id) => this.#seen.has(id))
    const ended = this.raised.find((each) => !this.#seen.has(each.alert.id) && confirmsEnd(each))
    return ended && { ...ended, event: 'cleared', related: [] }
  }

  /** Records that the receiver has accepted a notification. */
  delivered({ event, related: _related, ...raised }: Notification, nowMs: number): void {
    const { id, code } = raised.alert
    if (event === 'cleared') {
      this.#raised.delete(id)
      this.#raisedAtMs.delete(id)
      return
    }
    this.#raised.set(id, raised)
    this.#raisedAtMs.set(id, nowMs)
    if (PROBLEM_KINDS.get(code)?.serviceId === 'sync') this.#deviceAlerts.push({ id, atMs: nowMs })
  }

  #hasWorsened({ id, code, severity, count = 0 }: Problem, nowMs: number): boolean {
    const raised = this.#raised.get(id)
    if (raised === undefined) return false
    const { alert, repeats = 0 } = raised
    if (severity === 'critical' && alert.level === 'warning') return true
    if (PROBLEM_KINDS.get(code)?.worseThan.includes(alert.code)) return true
    if (code !== alert.code || count === 0) return false
    // A stored notification may have no count.
    raised.count ||= count
    const quietMs = Math.min(DAY_MS, REPEAT.firstMs * REPEAT.factor ** repeats)
    return count >= 2 * raised.count && nowMs - (this.#raisedAtMs.get(id) ?? -DAY_MS) >= quietMs
  }

  /** Restarts the delay of every problem that is not waiting for a notification of its own. */
  #track(problems: readonly Problem[], waiting: readonly Problem[], nowMs: number): void {
    const waitingIds = new Set(waiting.map(({ id }) => id))
    for (const { id } of problems) {
      const { firstMs = nowMs, sinceMs = nowMs } = this.#seen.get(id) ?? {}
      this.#seen.set(id, { firstMs, sinceMs: waitingIds.has(id) ? sinceMs : nowMs, lastMs: nowMs })
    }
    for (const [id, { lastMs }] of this.#seen) if (nowMs - lastMs >= GAP_MS) this.#seen.delete(id)
  }
}

function follows(consequence: Problem, cause: Problem): boolean {
  return PROBLEM_KINDS.get(consequence.code)?.notifiedWith.includes(cause.code) === true
}
