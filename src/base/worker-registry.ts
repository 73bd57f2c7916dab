import type { ErrorCode } from './errors.js'

/**
 * The current state of a background worker.
 *
 * - `working`: a step is running, or the worker is pausing between two steps
 * - `waiting`: the next step is scheduled
 * - `idle`: no step is scheduled, and the worker waits to be woken by a change
 * - `failing`: the last step failed, and is being retried or will be
 */
export type WorkerState = 'working' | 'waiting' | 'idle' | 'failing'

/**
 * The current state and cumulative statistics of a background worker. Times are in milliseconds,
 * measured with the monotonic clock.
 */
export interface WorkerStatus {
  name: string
  state: WorkerState
  /** Number of finished steps, including failed ones. */
  steps: number
  failures: number
  /**
   * Total time spent in steps, including the current one. This is elapsed time rather than CPU
   * time, because steps also wait.
   */
  busyMs: number
  /** How long the current step has been running. Missing between steps. */
  stepMs?: number
  /** Time until the next step. Missing if none is scheduled. */
  nextInMs?: number
  /**
   * Time from the first to the latest of the consecutive failures. Missing unless there are at
   * least two, and for a best-effort task.
   */
  failingMs?: number
  /** The most recent error. It is kept even after later steps succeed. */
  lastError?: { code: ErrorCode; message: string; hint?: string; ageMs: number }
}

interface Reporting {
  status(): WorkerStatus
  wake(): void
}

/** Tracks the background workers of a node that have been started and not yet stopped. */
export class WorkerRegistry {
  readonly #workers = new Set<Reporting>()

  /** Registers a worker that has started, so that `list` reports it. */
  add(worker: Reporting): void {
    this.#workers.add(worker)
  }

  /** Unregisters a worker that has stopped. */
  delete(worker: Reporting): void {
    this.#workers.delete(worker)
  }

  /** Makes the workers whose last step failed try again now. */
  retryFailing(): void {
    for (const worker of this.#workers) if (worker.status().state === 'failing') worker.wake()
  }

  /** Returns the status of every registered worker, sorted by name. */
  list(): WorkerStatus[] {
    return [...this.#workers]
      .map((worker) => worker.status())
      .sort((a, b) => (a.name < b.name ? -1 : 1))
  }
}
