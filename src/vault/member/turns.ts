/** Decides which task works on a vault. Only one does at a time, and a long one pauses for the others. */
import { type AbortOptions, type MonotonicClock, raceSignal } from '../../base/index.js'
import type { VaultTask } from '../tasks/report.js'

/** While others wait, a task keeps the turn for this long. Each change costs some requests and small packs. */
const TURN_MS = 30_000
/** The same, while a person or a write waits for one of them. */
const SHORT_TURN_MS = 5_000

export interface Contender {
  readonly task: VaultTask
  readonly isAsked: boolean
  /** Writes may wait for it, so it is first in the queue. */
  readonly makesRoom: boolean
  /** Whether it relies on objects that no record protects yet. Until that ends, no prune gets the turn. */
  needsObjects: boolean
}

export class Turns<T extends Contender> {
  readonly #clock: MonotonicClock
  /** In the order of their arrival. */
  readonly #waiting = new Map<T, () => void>()
  /** Those that have had a turn, and have not left. */
  readonly #begun = new Set<T>()
  #holder: T | undefined
  #sinceMs = 0

  constructor(clock: MonotonicClock) {
    this.#clock = clock
  }

  get holder(): T | undefined {
    return this.#holder
  }

  /** Gives up the turn if the contender has it, and resolves when it has the next one. Call {@link leave} in any case. */
  take(contender: T, { signal }: AbortOptions): Promise<void> {
    const granted = new Promise<void>((grant) => this.#waiting.set(contender, grant))
    this.#next(contender)
    return raceSignal(granted, signal)
  }

  leave(contender: T): void {
    this.#waiting.delete(contender)
    this.#begun.delete(contender)
    this.#next(contender)
  }

  /** Whether the holder has had its time, and another one could work if it paused or ended. */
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
