import type { AbortOptions } from './abort.js'
import { HOUR_MS, type MonotonicClock, TIMER_MS_MAX, type Timers } from './clock.js'
import { untilMultipleOf } from './disk-rest.js'
import { DpsError, toDpsError } from './errors.js'
import { withoutSecrets } from './secrets.js'
import type { WorkerRegistry, WorkerState, WorkerStatus } from './worker-registry.js'

/**
 * One step of a background task. It stops early when the signal aborts.
 *
 * @returns milliseconds until the next step, 0 if there is more to do now, or undefined to wait for
 * {@link PacedWorker.wake}
 */
export type Step = (signal: AbortSignal) => Promise<number | undefined>

export interface PacedWorkerComponents {
  clock: MonotonicClock
  timers: Pick<Timers, 'after'>
  /** The log of the node, or a child of it. It leads to the registry of this node's workers. */
  log: { readonly workers?: WorkerRegistry }
}

export interface PacedWorkerInit {
  /** Shown by `diag workers` and in metrics. Unique in a node, in kebab-case: `garbage-collection`. */
  name: string
  /**
   * The largest part of the time in which steps run, so that the requests of users stay fast. With
   * 0.25 the worker rests three seconds after a step of one second. See {@link restAfter}. @default 1
   */
  share?: number
  /** Time until the next step after a failure. It doubles with each further one. @default 1_000 */
  retryMinMs?: number
  /** The longest time between two attempts. @default `retryMinMs` */
  retryMaxMs?: number
  /**
   * True for a task that mostly reacts to changes, which {@link PacedWorker.noteChange} announces. After a minute
   * without one, it takes a step only every 15 seconds, together with the other such workers. @default false
   */
  slowsWhenIdle?: boolean
  /** Milliseconds between `start` and the first step, unless `wake` is called earlier. @default 0 */
  delayMs?: number
  /** Subscribes to what wakes the worker, at each `start`. `stop` calls the functions that it returns. */
  follow?(worker: PacedWorker): (() => void)[]
  /** Reports a failed step, except one that failed because the worker stops. */
  onError?(error: unknown, info: { failures: number; retryMs: number }): void
}

const IDLE_AFTER_MS = 60_000
const IDLE_STEP_MS = 15_000

/**
 * Milliseconds to rest after some work, so that it takes only `share` of the time. At most an hour: work also seems long
 * if the machine has slept meanwhile, or a disk has hung.
 */
export function restAfter(tookMs: number, share: number): number {
  return Math.min(HOUR_MS, tookMs * (1 / share - 1))
}

/**
 * Repeats a background task: at intervals, after failures, and whenever something has changed. Steps
 * never overlap. Between `start` and `stop`, the worker is in the registry of its node.
 */
export class PacedWorker {
  readonly serviceId: string
  readonly #components: PacedWorkerComponents
  readonly #step: Step
  readonly #init: PacedWorkerInit
  #cancel: () => void = () => {}
  #subscriptions: (() => void)[] = []
  /** Undefined while stopped. */
  #stopping: AbortController | undefined
  #running: Promise<void> | undefined
  /** Set by a `wake` during a step: that step may have used old data, so another one follows. */
  #again = false
  /** The shortest time that `wakeWithin` was given during a step. */
  #withinMs: number | undefined
  /** Failed steps since the last successful one. */
  #failures = 0
  readonly #totals = { steps: 0, failures: 0, busyMs: 0 }
  /** Monotonic time at which the running step began. */
  #stepStartedMs: number | undefined
  /** Monotonic time of the next step, if a timer is set for it. */
  #dueMs: number | undefined
  /** Monotonic time of the start, or of the last `noteChange`. */
  #changedMs = 0
  /** True while it waits for longer than its step has asked. */
  #isSlowed = false
  #lastError: { error: DpsError; atMs: number } | undefined

  constructor(components: PacedWorkerComponents, step: Step, init: PacedWorkerInit) {
    this.serviceId = init.name
    this.#components = components
    this.#step = step
    this.#init = init
  }

  /** Takes the first step now, or after `delayMs` unless `wake` is called earlier. Idempotent. */
  start(delayMs = this.#init.delayMs ?? 0): void {
    if (this.#stopping !== undefined) return
    this.#stopping = new AbortController()
    this.#changedMs = this.#components.clock.monotonicMs()
    this.#components.log.workers?.add(this)
    this.#subscriptions = this.#init.follow?.(this) ?? []
    if (delayMs === 0) this.wake()
    else this.#wakeAfter(delayMs)
  }

  /** Aborts the signal of the current step and resolves when the step has ended. */
  async stop(): Promise<void> {
    for (const end of this.#subscriptions.splice(0)) end()
    this.#cancel()
    this.#stopping?.abort(new DpsError('CANCELLED', 'the node is stopping'))
    await this.#running
    this.#stopping = undefined
    this.#components.log.workers?.delete(this)
  }

  /** Takes a step now, or once more after the current one. Does nothing while stopped. */
  wake(): void {
    const signal = this.#stopping?.signal
    if (signal === undefined || signal.aborted) return
    this.#again = true
    if (this.#running !== undefined) return
    this.#cancel()
    this.#dueMs = undefined
    this.#isSlowed = false
    // Starts only after `#running` is set, because the step itself may call `wake`.
    this.#running = Promise.resolve().then(() => this.#run(signal))
  }

  /** Like {@link wake}, but at the latest after `delayMs`, so that one step handles all that happens until then. */
  wakeWithin(delayMs: number): void {
    if (this.#stopping?.signal.aborted !== false) return
    if (this.#running !== undefined) this.#withinMs = Math.min(delayMs, this.#withinMs ?? delayMs)
    else if ((this.#dueMs ?? Infinity) > this.#components.clock.monotonicMs() + delayMs) {
      this.#cancel()
      this.#wakeAfter(delayMs)
    }
  }

  /** Restores the full pace of a worker with `slowsWhenIdle`. Unlike `wake`, it adds no steps to a busy one. */
  noteChange(): void {
    this.#changedMs = this.#components.clock.monotonicMs()
    if (this.#isSlowed) this.wake()
  }

  /** Resolves when no step is running and there is nothing more to do now. */
  async settled({ signal }: AbortOptions = {}): Promise<void> {
    while (this.#running !== undefined && !signal?.aborted) await this.#running
  }

  status(): WorkerStatus {
    const nowMs = this.#components.clock.monotonicMs()
    const status: WorkerStatus = { name: this.#init.name, state: this.#state(), ...this.#totals }
    if (this.#stepStartedMs !== undefined) {
      status.stepMs = nowMs - this.#stepStartedMs
      status.busyMs += status.stepMs
    }
    if (this.#dueMs !== undefined) status.nextInMs = Math.max(0, this.#dueMs - nowMs)
    if (this.#lastError !== undefined) {
      const { error, atMs } = this.#lastError
      const message = withoutSecrets(error.message)
      status.lastError = { code: error.code, message, ageMs: nowMs - atMs }
    }
    return status
  }

  #state(): WorkerState {
    if (this.#failures > 0) return 'failing'
    if (this.#running !== undefined) return 'working'
    return this.#dueMs === undefined ? 'idle' : 'waiting'
  }

  async #run(signal: AbortSignal): Promise<void> {
    const { clock } = this.#components
    const { share = 1 } = this.#init
    let delayMs: number | undefined
    while (this.#again && !signal.aborted) {
      this.#again = false
      this.#withinMs = undefined
      const startedMs = clock.monotonicMs()
      this.#stepStartedMs = startedMs
      delayMs = await this.#attempt(signal)
      const tookMs = clock.monotonicMs() - startedMs
      this.#stepStartedMs = undefined
      this.#totals.steps++
      this.#totals.busyMs += tookMs
      if (delayMs === 0) this.#again = true
      const restMs = restAfter(tookMs, share)
      // A step that found more to do may need events to make progress, so they get their turn.
      if (restMs > 0 || delayMs === 0) await this.#rest(restMs, signal)
    }
    this.#running = undefined
    if (delayMs !== undefined && !signal.aborted) this.#wakeAfter(delayMs)
    if (this.#withinMs !== undefined) this.wakeWithin(this.#withinMs)
  }

  async #attempt(signal: AbortSignal): Promise<number | undefined> {
    try {
      const delayMs = await this.#step(signal)
      this.#failures = 0
      return delayMs
    } catch (error) {
      if (signal.aborted) return undefined
      this.#totals.failures++
      this.#lastError = { error: toDpsError(error), atMs: this.#components.clock.monotonicMs() }
      const { retryMinMs = 1_000, retryMaxMs = retryMinMs, onError } = this.#init
      const retryMs = Math.min(retryMaxMs, retryMinMs * 2 ** this.#failures++)
      onError?.(error, { failures: this.#failures, retryMs })
      return retryMs
    }
  }

  #rest(ms: number, signal: AbortSignal): Promise<void> {
    return new Promise((resolve) => {
      if (signal.aborted) return resolve()
      const end = () => {
        cancel()
        signal.removeEventListener('abort', end)
        resolve()
      }
      const cancel = this.#components.timers.after(ms, end)
      signal.addEventListener('abort', end)
    })
  }

  #wakeAfter(delayMs: number): void {
    const { clock, timers } = this.#components
    const isIdle = clock.monotonicMs() - this.#changedMs >= IDLE_AFTER_MS && this.#failures === 0
    this.#isSlowed = this.#init.slowsWhenIdle === true && isIdle && delayMs < IDLE_STEP_MS
    const waitMs = this.#isSlowed
      ? untilMultipleOf(IDLE_STEP_MS, clock)
      : Math.min(delayMs, TIMER_MS_MAX)
    this.#dueMs = clock.monotonicMs() + waitMs
    this.#cancel = timers.after(waitMs, () => this.wake())
  }
}

/** A part with methods of its own, whose start and stop are those of its worker. */
export abstract class WorkerPart {
  protected abstract readonly worker: PacedWorker

  async start(): Promise<void> {
    this.worker.start()
  }

  stop(): Promise<void> {
    return this.worker.stop()
  }
}
