import type { AbortOptions } from './abort.js'
import { HOUR_MS, type MonotonicClock, TIMER_MS_MAX, type Timers } from './clock.js'
import { untilMultipleOf } from './disk-rest.js'
import { DpsError, toDpsError } from './errors.js'
import { redactSecrets } from './secrets.js'
import type { WorkerRegistry, WorkerState, WorkerStatus } from './worker-registry.js'

/**
 * Performs one step of a background task. It should return early when the signal aborts.
 *
 * @returns the milliseconds until the next step, 0 if there is more work to do right away, or
 *   undefined to wait for {@link PacedWorker.wake}
 */
export type Step = (signal: AbortSignal) => Promise<number | undefined>

export interface PacedWorkerComponents {
  clock: MonotonicClock
  timers: Pick<Timers, 'after'>
  /** The node's logger or one of its children. It provides access to the node's worker registry. */
  log: { readonly workers?: WorkerRegistry }
}

export interface PacedWorkerInit {
  /**
   * The worker's name in `diag workers` and in metrics. It must be unique within a node and in
   * kebab-case, for example `garbage-collection`.
   */
  name: string
  /**
   * Maximum duty cycle: the fraction of time that the worker may spend running steps, so that user
   * requests stay fast. At 0.25, the worker pauses for three seconds after a one-second step. See
   * {@link dutyCyclePauseMs}.
   * @default 1
   */
  share?: number
  /**
   * Delay, in milliseconds, before retrying a failed step. It doubles with each consecutive
   * failure.
   * @default 1_000
   */
  retryMinMs?: number
  /**
   * Maximum delay between retries, in milliseconds.
   * @default `retryMinMs`
   */
  retryMaxMs?: number
  /**
   * Whether to slow down while nothing changes. Set it for tasks that mostly react to changes
   * reported through {@link PacedWorker.noteChange}. After a minute without a change, the worker
   * runs a step only every 15 seconds, aligned with the other idle workers.
   * @default false
   */
  slowsWhenIdle?: boolean
  /**
   * Whether the task depends on strangers or a router, so that it may fail for a long time although
   * nothing is wrong with the drive. It is then not reported as a problem.
   * @default false
   */
  isBestEffort?: boolean
  /**
   * Delay, in milliseconds, between `start` and the first step, unless `wake` is called earlier.
   * @default 0
   */
  delayMs?: number
  /**
   * Subscribes to the events that should wake the worker. It is called on each `start`, and returns
   * the unsubscribe functions that `stop` calls.
   */
  follow?(worker: PacedWorker): (() => void)[]
  /** Called when a step fails, unless it failed because the worker is stopping. */
  onError?(error: unknown, info: { failures: number; retryMs: number }): void
}

const IDLE_AFTER_MS = 60_000
const IDLE_STEP_MS = 15_000

/**
 * Returns how many milliseconds to pause after work that took `tookMs`, so that the work uses only
 * the fraction `share` of the time. The pause is capped at an hour, because work also appears slow
 * if the machine was suspended or a disk hung.
 */
export function dutyCyclePauseMs(tookMs: number, share: number): number {
  return Math.min(HOUR_MS, tookMs * (1 / share - 1))
}

/**
 * Runs a background task repeatedly: at intervals, after failures, and whenever it is woken by a
 * change. Steps never overlap. Between `start` and `stop`, the worker is listed in its node's
 * worker registry.
 */
export class PacedWorker {
  readonly serviceId: string
  readonly #components: PacedWorkerComponents
  readonly #step: Step
  readonly #init: PacedWorkerInit
  #cancel: () => void = () => {}
  #subscriptions: (() => void)[] = []
  /** Aborts the current step on `stop`. Undefined while the worker is stopped. */
  #stopping: AbortController | undefined
  #running: Promise<void> | undefined
  /**
   * Set when `wake` is called during a step. That step may have seen stale data, so the worker runs
   * another step afterwards.
   */
  #again = false
  /** The shortest delay passed to `wakeWithin` during the current step. */
  #withinMs: number | undefined
  /** Number of consecutive failed steps. */
  #failures = 0
  /** Monotonic time of the first of these failures. */
  #firstFailureMs = 0
  readonly #totals = { steps: 0, failures: 0, busyMs: 0 }
  /** Monotonic time at which the current step started. */
  #stepStartedMs: number | undefined
  /** Monotonic time at which the next step is due, if one is scheduled. */
  #dueMs: number | undefined
  /** Monotonic time of the most recent call to `start` or `noteChange`. */
  #changedMs = 0
  /** True while the worker waits longer than its last step requested, because it is idle. */
  #isSlowed = false
  #lastError: { error: DpsError; atMs: number } | undefined

  constructor(components: PacedWorkerComponents, step: Step, init: PacedWorkerInit) {
    this.serviceId = init.name
    this.#components = components
    this.#step = step
    this.#init = init
  }

  /**
   * Starts the worker. The first step runs after `delayMs`, or earlier if `wake` is called.
   * Idempotent.
   */
  start(delayMs = this.#init.delayMs ?? 0): void {
    if (this.#stopping !== undefined) return
    this.#stopping = new AbortController()
    this.#changedMs = this.#components.clock.monotonicMs()
    this.#components.log.workers?.add(this)
    this.#subscriptions = this.#init.follow?.(this) ?? []
    if (delayMs === 0) this.wake()
    else this.#wakeAfter(delayMs)
  }

  /** Stops the worker by aborting the current step, and resolves once that step has finished. */
  async stop(): Promise<void> {
    for (const end of this.#subscriptions.splice(0)) end()
    this.#cancel()
    this.#stopping?.abort(new DpsError('CANCELLED', 'the node is stopping'))
    await this.#running
    this.#stopping = undefined
    this.#components.log.workers?.delete(this)
  }

  /**
   * Runs a step now, or right after the current step if one is running. Does nothing while the
   * worker is stopped.
   */
  wake(): void {
    const signal = this.#stopping?.signal
    if (signal === undefined || signal.aborted) return
    this.#again = true
    if (this.#running !== undefined) return
    this.#cancel()
    this.#dueMs = undefined
    this.#isSlowed = false
    // Defer the step until `#running` is set, because the step itself may call `wake`.
    this.#running = Promise.resolve().then(() => this.#run(signal))
  }

  /**
   * Makes sure that a step runs within `delayMs`. Unlike {@link wake}, this lets a single step
   * handle everything that happens in the meantime.
   */
  wakeWithin(delayMs: number): void {
    if (this.#stopping?.signal.aborted !== false) return
    if (this.#running !== undefined) this.#withinMs = Math.min(delayMs, this.#withinMs ?? delayMs)
    else if ((this.#dueMs ?? Infinity) > this.#components.clock.monotonicMs() + delayMs) {
      this.#cancel()
      this.#wakeAfter(delayMs)
    }
  }

  /**
   * Reports a change, which returns a worker with `slowsWhenIdle` to its normal pace. Unlike
   * `wake`, it triggers an extra step only if the worker had slowed down.
   */
  noteChange(): void {
    this.#changedMs = this.#components.clock.monotonicMs()
    if (this.#isSlowed) this.wake()
  }

  /** Resolves when no step is running and no further step is immediately due. */
  async settled({ signal }: AbortOptions = {}): Promise<void> {
    while (this.#running !== undefined && !signal?.aborted) await this.#running
  }

  /**
   * Returns the worker's current state, cumulative counters and last error, with secrets redacted
   * from the error message.
   */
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
      const message = redactSecrets(error.message)
      const { code, hint } = error
      status.lastError = { code, message, ...(hint && { hint }), ageMs: nowMs - atMs }
      if (this.#failures > 1 && !this.#init.isBestEffort)
        status.failingMs = atMs - this.#firstFailureMs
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
      const restMs = dutyCyclePauseMs(tookMs, share)
      // Yield to the event loop even when there is more work, because the next step may depend on
      // pending events to make progress.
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
      if (this.#failures === 0) this.#firstFailureMs = this.#lastError.atMs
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

/** Base class for a node component whose `start` and `stop` delegate to a single `PacedWorker`. */
export abstract class WorkerPart {
  protected abstract readonly worker: PacedWorker

  /** Starts the component's background worker. */
  async start(): Promise<void> {
    this.worker.start()
  }

  /** Stops the component's background worker and waits for its current step to finish. */
  stop(): Promise<void> {
    return this.worker.stop()
  }
}
