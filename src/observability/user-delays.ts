/**
 * Detects when user requests are slower than usual, and throttles background work until they
 * recover. Otherwise background work runs at full speed. See
 * docs/internals/healing.md#throttling.
 */
import { type AbortOptions, type MonotonicClock, raceSignal, type Timers } from '../base/index.js'

/**
 * Latency factor above which a request counts as slow, relative to its usual latency. The latency
 * must also exceed `NOTICED_MS`, the shortest delay that users notice.
 */
const SLOW_FACTOR = 1.5
const NOTICED_MS = 20
/** Approximate number of requests in the moving average that defines the usual latency. */
const USUAL_REQUESTS = 256
/** How long background work stays throttled after a slow request, in milliseconds. */
const SLOWED_MS = 1000
/**
 * Fraction of the time that throttled background work may use, so that it still finishes under
 * constant user load.
 */
const SHARE = 0.2
/**
 * Maximum duration, in milliseconds, attributed to one step of background work. A longer gap
 * between two steps means that the work was paused for an unrelated reason.
 */
const STEP_MS_MAX = 100

/**
 * The rate of a throttled import. Its work is spread over processes and happens after its steps, so
 * it can't be limited to a share of the time.
 */
const IMPORT_BYTES_PER_MS = 10_000

export interface UserDelaysComponents {
  clock: MonotonicClock
  timers: Pick<Timers, 'after'>
}

/** Throttles background work while the latency of user requests is higher than usual. */
export class UserDelays {
  readonly #components: UserDelaysComponents
  readonly #usualMs = new Map<string, number>()
  #slowHereAtMs = Number.NEGATIVE_INFINITY
  #slowAnywhereAtMs = Number.NEGATIVE_INFINITY
  #slowReadAtMs = Number.NEGATIVE_INFINITY
  #stepAtMs = Number.NEGATIVE_INFINITY
  #resting: Promise<void> | undefined

  constructor(components: UserDelaysComponents) {
    this.#components = components
  }

  /**
   * Records the latency of a user request.
   *
   * @param kind the type of request, from a fixed set of names. Requests of the same kind should
   *   have similar latencies
   */
  observe(kind: string, durationMs: number, { isRead = false } = {}): void {
    const usualMs = this.#usualMs.get(kind) ?? Math.min(durationMs, NOTICED_MS)
    if (durationMs > Math.max(NOTICED_MS, SLOW_FACTOR * usualMs)) {
      this.#slowHereAtMs = this.#slowAnywhereAtMs = this.#components.clock.monotonicMs()
      if (isRead) this.#slowReadAtMs = this.#slowHereAtMs
    }
    // Clamp the sample, so that a single long request, such as a large upload, doesn't skew the
    // average.
    const countedMs = Math.min(durationMs, 2 * usualMs + 1)
    this.#usualMs.set(kind, usualMs + (countedMs - usualMs) / USUAL_REQUESTS)
  }

  /** Whether a user request on this node was slow within the last second. */
  get isSlowHere(): boolean {
    return this.#components.clock.monotonicMs() - this.#slowHereAtMs < SLOWED_MS
  }

  /**
   * Throttles background work as if a local request had been slow. Call it when a peer that serves
   * the work reports that its own users are being delayed.
   */
  noteSlowPeer(): void {
    this.#slowAnywhereAtMs = this.#components.clock.monotonicMs()
  }

  /**
   * Pauses background work if user requests are slow. Call it after each small step. For one second
   * after a slow request, it limits the work to a fifth of the time. All callers pause together.
   */
  async throttle({ signal }: AbortOptions = {}): Promise<void> {
    this.#resting ??= this.#beginRest()
    if (this.#resting !== undefined) await raceSignal(this.#resting, signal)
  }

  /**
   * Returns a throttle for an import that starts now. Call it with the size of each piece that was
   * read. An import is a user's request too, so it yields only to reads that are slow while it runs.
   */
  importThrottle(): (bytes: number, options?: AbortOptions) => Promise<void> {
    const { clock, timers } = this.#components
    const startedMs = clock.monotonicMs()
    let turn = Promise.resolve()
    let owedMs = 0
    return (bytes, { signal } = {}) => {
      turn = turn.then(() => {
        if (this.#slowReadAtMs <= Math.max(startedMs, clock.monotonicMs() - SLOWED_MS)) return
        owedMs += bytes / IMPORT_BYTES_PER_MS
        // Timers are too coarse for the pause of one tiny file.
        if (owedMs < NOTICED_MS) return
        const pauseMs = owedMs
        owedMs = 0
        return new Promise((resolve) => void timers.after(pauseMs, resolve))
      })
      return raceSignal(turn, signal)
    }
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
