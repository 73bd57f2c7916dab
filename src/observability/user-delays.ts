/**
 * Notices when the requests of users take longer than usual, and slows background work down meanwhile. Without such
 * requests, background work runs at full speed. See docs/decisions/0068-healing-yields-to-users.md.
 */
import { type AbortOptions, type MonotonicClock, raceSignal, type Timers } from '../base/index.js'

/** A request is slow if it takes this many times as long as usual, and longer than people can notice. */
const SLOW_FACTOR = 1.5
const NOTICED_MS = 20
/** The usual duration is an average of about this many requests. */
const USUAL_REQUESTS = 256
/** Background work is slowed for this long after a slow request. */
const SLOWED_MS = 1000
/** Meanwhile it gets this part of the time, so that it ends even if users never pause. */
const SHARE = 0.2
/** A longer time between two steps means that the work had paused by itself. */
const STEP_MS_MAX = 100

export interface UserDelaysComponents {
  clock: MonotonicClock
  timers: Pick<Timers, 'after'>
}

/** Throttles background work while the latency of users' requests is higher than usual. */
export class UserDelays {
  readonly #components: UserDelaysComponents
  readonly #usualMs = new Map<string, number>()
  #slowHereAtMs = Number.NEGATIVE_INFINITY
  #slowAnywhereAtMs = Number.NEGATIVE_INFINITY
  #stepAtMs = Number.NEGATIVE_INFINITY
  #resting: Promise<void> | undefined

  constructor(components: UserDelaysComponents) {
    this.#components = components
  }

  /**
   * Records the latency of a user's request.
   *
   * @param kind one of a fixed list of names. Requests of one kind usually take a similar time
   */
  observe(kind: string, durationMs: number): void {
    const usualMs = this.#usualMs.get(kind) ?? Math.min(durationMs, NOTICED_MS)
    if (durationMs > Math.max(NOTICED_MS, SLOW_FACTOR * usualMs)) {
      this.#slowHereAtMs = this.#slowAnywhereAtMs = this.#components.clock.monotonicMs()
    }
    // A single long request, for example a large upload, must not become the new normal.
    const countedMs = Math.min(durationMs, 2 * usualMs + 1)
    this.#usualMs.set(kind, usualMs + (countedMs - usualMs) / USUAL_REQUESTS)
  }

  /** Whether a request to this node was slow a moment ago. */
  get isSlowHere(): boolean {
    return this.#components.clock.monotonicMs() - this.#slowHereAtMs < SLOWED_MS
  }

  /** Call this when a node that serves the background work says that its users wait. */
  noteSlowPeer(): void {
    this.#slowAnywhereAtMs = this.#components.clock.monotonicMs()
  }

  /**
   * Background work calls this after each small step. For a second after a slow request, it pauses so that the work
   * gets a fifth of the time. All callers pause together.
   */
  async rest({ signal }: AbortOptions = {}): Promise<void> {
    this.#resting ??= this.#beginRest()
    if (this.#resting !== undefined) await raceSignal(this.#resting, signal)
  }

  #beginRest(): Promise<void> | undefined {
    const { clock, timers } = this.#components
    const nowMs = clock.monotonicMs()
    const stepMs = Math.min(STEP_MS_MAX, nowMs - this.#stepAtMs)
    this.#stepAtMs = nowMs
    if (nowMs - this.#slowAnywhereAtMs >= SLOWED_MS) return undefined
    return new Promise((resolve) => {
      timers.after(stepMs * (1 / SHARE - 1), () => {
        this.#resting = undefined
        this.#stepAtMs = clock.monotonicMs()
        resolve()
      })
    })
  }
}
