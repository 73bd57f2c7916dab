/**
 * Lets concurrent callers share one barrier, so that many small files don't each wait for a disk
 * sync.
 */
import { Batcher } from '../../base/index.js'

/** Longest time that a barrier is delayed so that callers which are still writing can join it. */
const GATHER_MS = 20
/**
 * With this many unsynced bytes the barrier starts at once, because a larger one would take too
 * long.
 */
const GATHER_BYTES = 64 * 1024 * 1024

export interface GroupBarrierInit {
  /** Makes everything put before it durable. */
  run(): Promise<void>
  /** True when nothing is being written, so that waiting for more callers is useless. */
  idle(): boolean
  /** Number of bytes that are written and not yet durable. */
  waitingBytes(): number
}

export class GroupBarrier {
  /** The items say when their caller came, and until when it may wait. Later callers get the next barrier. */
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

  /** @param maxDelayMs how long the caller likes to wait for more data that can share the barrier */
  wait(maxDelayMs = 0): Promise<void> {
    const sinceMs = performance.now()
    return this.#batcher.add({ sinceMs, untilMs: sinceMs + maxDelayMs })
  }

  /** Call it when writes have finished or the amount of unsynced data has grown. */
  startIfReady(): void {
    this.#batcher.wake()
  }
}
