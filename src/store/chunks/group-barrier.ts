/**
 * Implements group commit: concurrent callers share one barrier, so that many small files don't
 * each wait for their own disk sync.
 */
import { Batcher } from '../../base/index.js'

/**
 * Maximum time to delay a barrier, so that callers whose writes are still in progress can share it.
 */
const GATHER_MS = 20
/**
 * Number of unsynced bytes at which a barrier starts immediately, because a larger sync would take
 * too long.
 */
const GATHER_BYTES = 64 * 1024 * 1024

export interface GroupBarrierInit {
  /** Runs one barrier, which makes all earlier puts durable. */
  run(): Promise<void>
  /**
   * Returns true if no writes are in progress, so that there is no point in waiting for more
   * callers.
   */
  idle(): boolean
  /** Returns the number of bytes that are written but not yet durable. */
  waitingBytes(): number
}

/** Batches concurrent barrier requests into a single disk sync. */
export class GroupBarrier {
  /**
   * Batches the waiting callers. Each item records when its caller arrived and how long it is
   * willing to wait. Callers that arrive after a barrier has started get the next one.
   */
  readonly #batcher: Batcher<{ sinceMs: number; untilMs: number }, undefined>

  constructor({ run, idle, waitingBytes }: GroupBarrierInit) {
    this.#batcher = new Batcher({
      handle: () => run().then(() => []),
      delayMs(waiting) {
        if (waitingBytes() >= GATHER_BYTES) return 0
        const gatheredMs = idle() ? 0 : waiting[0]!.sinceMs + GATHER_MS
        const dueMs = waiting.reduce((first, { untilMs }) => Math.min(first, untilMs), Infinity)
        return Math.max(gatheredMs, dueMs) - performance.now()
      },
    })
  }

  /**
   * Requests a barrier and resolves once it has completed.
   *
   * @param maxDelayMs how long the caller is willing to wait for more data to share the barrier
   */
  wait(maxDelayMs = 0): Promise<void> {
    const sinceMs = performance.now()
    return this.#batcher.add({ sinceMs, untilMs: sinceMs + maxDelayMs })
  }

  /**
   * Starts the pending barrier if it is due. Call it when writes have finished or the amount of
   * unsynced data has grown.
   */
  startIfReady(): void {
    this.#batcher.wake()
  }
}
