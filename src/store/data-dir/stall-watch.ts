/** Detects a hung disk, whose operations neither succeed nor fail. */
import { statfs, unlink } from 'node:fs/promises'
import { join } from 'node:path'
import { DpsError, type MonotonicClock, systemClock, withoutPauses } from '../../base/index.js'

export interface StallWatchInit {
  /** Path of any folder on the disk to watch. */
  path: string
  /**
   * Time, in milliseconds, after which a pending operation counts as hung.
   * @default 30_000
   */
  hangAfterMs?: number | undefined
  clock?: MonotonicClock
}

/**
 * Default hang timeout. It is longer than a sleeping drive needs to spin up or a slow drive needs
 * to sync a full buffer.
 */
const HANG_AFTER_MS = 30_000

/**
 * Tracks the pending operations on one disk, and reports the disk as hung if the oldest one exceeds
 * a timeout.
 */
export class StallWatch {
  readonly #path: string
  readonly hangAfterMs: number
  readonly #clock: MonotonicClock
  /** The pending operations, oldest first. */
  readonly #running = new Set<{ sinceMs: number }>()
  #probing: Promise<void> | undefined

  constructor({ path, hangAfterMs = HANG_AFTER_MS, clock = systemClock }: StallWatchInit) {
    this.#path = path
    this.hangAfterMs = hangAfterMs
    // Exclude time during which the process was paused, because it could not have seen its
    // operations complete.
    this.#clock = withoutPauses(clock, hangAfterMs / 3)
  }

  /**
   * Tracks a disk operation until it settles.
   *
   * @returns the same promise
   */
  track<T>(work: Promise<T>): Promise<T> {
    const operation = { sinceMs: this.#clock.monotonicMs() }
    this.#running.add(operation)
    const end = () => this.#running.delete(operation)
    work.then(end, end)
    return work
  }

  /**
   * Sends a request to the file system, so that a hang is detected even while nothing is being read
   * or written. Only one probe runs at a time, because each hung probe blocks a thread. Never
   * rejects.
   */
  probe(): Promise<void> {
    // Unlinking a nonexistent file blocks like any write, but doesn't spin up a sleeping drive.
    const ask = () => Promise.allSettled([statfs(this.#path), unlink(join(this.#path, '.probe'))])
    this.#probing ??= this.track(ask()).then(() => {
      this.#probing = undefined
    })
    return this.#probing
  }

  /**
   * Returns an UNAVAILABLE error while an operation is hung, and undefined otherwise. It doesn't
   * access the disk. Call it every few seconds.
   */
  problem(): DpsError | undefined {
    const [oldest] = this.#running
    const stalledMs = oldest === undefined ? 0 : this.#clock.monotonicMs() - oldest.sinceMs
    if (stalledMs < this.hangAfterMs) return undefined
    return new DpsError(
      'UNAVAILABLE',
      `the disk holding ${this.#path} has not responded for ${Math.round(stalledMs / 1000)} s`,
      {
        hint: 'check its cable, power supply or file server; the node resumes as soon as the disk responds',
      },
    )
  }
}
