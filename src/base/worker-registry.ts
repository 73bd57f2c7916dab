import type { ErrorCode } from './errors.js'

/**
 * - `working`: a step runs, or the worker rests between two steps
 * - `waiting`: the next step is scheduled
 * - `idle`: no step is scheduled; a change wakes the worker
 * - `failing`: the last step failed, and it is or will be repeated
 */
export type WorkerState = 'working' | 'waiting' | 'idle' | 'failing'

/** What a background worker does now, and what it has done. Times are monotonic milliseconds. */
export interface WorkerStatus {
  name: string
  state: WorkerState
  /** Steps that have ended, including those that failed. */
  steps: number
  failures: number
  /** Time in all steps, including the running one. Steps also wait, so this is not CPU time. */
  busyMs: number
  /** How long the running step has taken so far. Missing between steps. */
  stepMs?: number
  /** Time until the next step. Missing if none is scheduled. */
  nextInMs?: number
  /** Stays after later steps have succeeded. */
  lastError?: { code: ErrorCode; message: string; ageMs: number }
}

interface Reporting {
  status(): WorkerStatus
}

/** The background workers of one node that have started and not stopped. */
export class WorkerRegistry {
  readonly #workers = new Set<Reporting>()

  add(worker: Reporting): void {
    this.#workers.add(worker)
  }

  delete(worker: Reporting): void {
    this.#workers.delete(worker)
  }

  /** Sorted by name. */
  list(): WorkerStatus[] {
    return [...this.#workers]
      .map((worker) => worker.status())
      .sort((a, b) => (a.name < b.name ? -1 : 1))
  }
}
