/** Notices a disk that hangs: its operations neither succeed nor fail. */
import { statfs, unlink } from 'node:fs/promises'
import { join } from 'node:path'
import { DpsError, type MonotonicClock, systemClock, withoutPauses } from '../../base/index.js'

export interface StallWatchInit {
  /** A folder on the disk. */
  path: string
  /** An operation that runs for this many milliseconds counts as hanging. @default 30_000 */
  hangAfterMs?: number | undefined
  clock?: MonotonicClock
}

/** Longer than a sleeping drive needs to spin up, and than a slow one needs to sync a full buffer. */
const HANG_AFTER_MS = 30_000

export class StallWatch {
  readonly #path: string
  readonly hangAfterMs: number
  readonly #clock: MonotonicClock
  /** The oldest first. */
  readonly #running = new Set<{ sinceMs: number }>()
  #probing: Promise<void> | undefined

  constructor({ path, hangAfterMs = HANG_AFTER_MS, clock = systemClock }: StallWatchInit) {
    this.#path = path
    this.hangAfterMs = hangAfterMs
    // A process that was paused has had no chance to see the end of its operations.
    this.#clock = withoutPauses(clock, hangAfterMs / 3)
  }

  /** Watches an operation on the disk until it ends. @returns the same promise */
  track<T>(work: Promise<T>): Promise<T> {
    const operation = { sinceMs: this.#clock.monotonicMs() }
    this.#running.add(operation)
    const end = () => this.#running.delete(operation)
    work.then(end, end)
    return work
  }

  /**
   * Asks the file system for an answer, so that a hang is also noticed while nothing is read or written. Only one probe
   * runs at a time, because each one that hangs blocks a thread. Never rejects.
   */
  probe(): Promise<void> {
    // Removing a file that doesn't exist waits like every write, but doesn't wake a drive that sleeps.
    const ask = () => Promise.allSettled([statfs(this.#path), unlink(join(this.#path, '.probe'))])
    this.#probing ??= this.track(ask()).then(() => {
      this.#probing = undefined
    })
    return this.#probing
  }

  /** UNAVAILABLE while an operation hangs, otherwise undefined. Doesn't touch the disk. Call it every few seconds. */
  problem(): DpsError | undefined {
    const [oldest] = this.#running
    const stalledMs = oldest === undefined ? 0 : this.#clock.monotonicMs() - oldest.sinceMs
    if (stalledMs < this.hangAfterMs) return undefined
    return new DpsError(
      'UNAVAILABLE',
      `the disk of ${this.#path} hangs: no answer for ${Math.round(stalledMs / 1000)} s`,
      { hint: 'check its cable, its power or its server; the node continues when it answers' },
    )
  }
}
