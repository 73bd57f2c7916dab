/**
 * Decides which task may work on a vault. Only one task has the turn at a time, and a long task
 * pauses so that others can run.
 */
import { type AbortOptions, type MonotonicClock, raceSignal } from '../../base/index.js'
import type { VaultTask } from '../tasks/report.js'

/**
 * How long a task keeps exclusive access to the vault while other tasks are waiting. Each switch
 * costs a few requests and small packs.
 */
const TURN_MS = 30_000
/**
 * How long a task keeps exclusive access to the vault if the user or a blocked write is waiting for
 * another task.
 */
const SHORT_TURN_MS = 5_000

export interface Contender {
  readonly task: VaultTask
  readonly isAsked: boolean
  /**
   * True if the task frees disk space. It goes to the front of the queue, because writes may be
   * waiting for it.
   */
  readonly makesRoom: boolean
  /**
   * True while the task relies on objects that no snapshot or catalog protects yet. A prune can't
   * run during that time.
   */
  needsObjects: boolean
}

/**
 * A cooperative scheduler that gives the tasks of one vault exclusive access in turns. Tasks run in
 * order of arrival, except that a task that frees disk space goes first.
 */
export class Turns<T extends Contender> {
  readonly #clock: MonotonicClock
  /** The tasks that are waiting for a turn, in order of arrival. */
  readonly #waiting = new Map<T, () => void>()
  /** The tasks that have had at least one turn and have not finished. */
  readonly #begun = new Set<T>()
  #holder: T | undefined
  #sinceMs = 0

  constructor(clock: MonotonicClock) {
    this.#clock = clock
  }

  /** The task that currently has exclusive access to the vault, if any. */
  get holder(): T | undefined {
    return this.#holder
  }

  /**
   * Waits until the task gets exclusive access to the vault. If it already has access, it first
   * yields to the waiting tasks. The caller must eventually call {@link leave}, even after a
   * failure.
   */
  take(contender: T, { signal }: AbortOptions): Promise<void> {
    const granted = new Promise<void>((grant) => this.#waiting.set(contender, grant))
    this.#next(contender)
    return raceSignal(granted, signal)
  }

  /** Removes a task from the scheduler. If it was running, the next waiting task is started. */
  leave(contender: T): void {
    this.#waiting.delete(contender)
    this.#begun.delete(contender)
    this.#next(contender)
  }

  /**
   * Checks whether the running task should yield: its time slice has expired, and another task
   * could run if it paused or ended.
   */
  isUp(how: 'pause' | 'end'): boolean {
    if (this.#waiting.size === 0) return false
    const ready = this.#ready(how === 'end' ? this.#holder : undefined)
    const isUrgent = ready.some(({ isAsked, makesRoom }) => isAsked || makesRoom)
    const heldMs = this.#clock.monotonicMs() - this.#sinceMs
    return ready.length > 0 && heldMs >= (isUrgent ? SHORT_TURN_MS : TURN_MS)
  }

  #ready(ending?: T): T[] {
    const isInTheWay = (other: T, { task }: T) =>
      other !== ending && (other.task === task || (task === 'prune' && other.needsObjects))
    return [...this.#waiting.keys()].filter(
      (each) => ![...this.#begun].some((other) => other !== each && isInTheWay(other, each)),
    )
  }

  #next(former: T): void {
    if (this.#holder === former) this.#holder = undefined
    if (this.#holder !== undefined) return
    const ready = this.#ready()
    const next = ready.find(({ makesRoom }) => makesRoom) ?? ready[0]
    if (next === undefined) return
    this.#holder = next
    this.#sinceMs = this.#clock.monotonicMs()
    this.#begun.add(next)
    this.#waiting.get(next)!()
    this.#waiting.delete(next)
  }
}
