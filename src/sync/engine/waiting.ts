/**
 * Tracks the items that the engine is waiting on because they have failed, are missing, or are
 * being written. This is kept only in memory, so a restart retries everything.
 */
import { MINUTE_MS, type MonotonicClock } from '../../base/index.js'
import type { Side, SyncEntry, SyncItem, SyncTree } from '../plan/index.js'
import { isOutdated, reasonOf, STILL_OPEN } from './local-folder.js'

/**
 * Maximum number of immediate attempts per pass for an item that keeps changing. The item is
 * rescanned between attempts.
 */
const ATTEMPTS_MAX = 3
/**
 * Initial retry delay, in milliseconds, for an item that failed to sync. It doubles with each
 * failure, up to `RETRY_MAX_MS`.
 */
const RETRY_MIN_MS = 5_000
const RETRY_MAX_MS = 10 * MINUTE_MS
/**
 * Maximum retry delay, in milliseconds, for a file that is open in another program. It is short
 * because there is no event for closing a file.
 */
const OPEN_RETRY_MAX_MS = 20_000

/**
 * Time, in milliseconds, after which sync stops waiting for a continuously modified file and
 * reports it as a problem.
 */
const BUSY_MS = 10_000
/** Interval at which a continuously growing file is synced, after the initial wait of `BUSY_MS`. */
const GROWING_MS = MINUTE_MS

interface Failure {
  reason: string
  failures: number
  untilMs: number
  local: SyncEntry | undefined
  remote: SyncEntry | undefined
}

/**
 * Tracks failed items and holds them back with exponential backoff, so that they do not delay other
 * items.
 */
export class FailedItems {
  readonly #clock: MonotonicClock
  readonly #failures = new Map<SyncItem, Failure>()
  /** Number of failed attempts per item in the current pass. */
  readonly #attempts = new Map<SyncItem, number>()

  constructor(clock: MonotonicClock) {
    this.#clock = clock
  }

  /**
   * Resets the attempt counts for a new sync pass. Failed items become eligible for a retry if they
   * have changed or their retry delay has elapsed.
   */
  beginPass(tree: SyncTree): void {
    this.#attempts.clear()
    for (const [item, failure] of this.#failures) {
      const isChanged = item.local !== failure.local || item.remote !== failure.remote
      if (!tree.needsPlan(item)) this.#failures.delete(item)
      else if (isChanged || failure.untilMs <= this.#clock.monotonicMs()) failure.untilMs = 0
    }
  }

  /**
   * Records a failure and holds the item back. An item that has merely changed since its scan first
   * gets a few immediate retries.
   */
  add(item: SyncItem, error: unknown): void {
    const attempts = (this.#attempts.get(item) ?? 0) + 1
    this.#attempts.set(item, attempts)
    if (isOutdated(error) && attempts < ATTEMPTS_MAX) return
    const failures = this.#failures.get(item)?.failures ?? 0
    const maxMs = error === STILL_OPEN ? OPEN_RETRY_MAX_MS : RETRY_MAX_MS
    const untilMs = this.#clock.monotonicMs() + Math.min(maxMs, RETRY_MIN_MS * 2 ** failures)
    const { local, remote } = item
    this.#failures.set(item, {
      reason: reasonOf(error),
      failures: failures + 1,
      untilMs,
      local,
      remote,
    })
  }

  /** Clears an item's failure and resets its backoff. */
  delete(item: SyncItem): void {
    this.#failures.delete(item)
  }

  /** Checks whether an item is being held back after a failure. */
  isHeld(item: SyncItem): boolean {
    return Boolean(this.#failures.get(item)?.untilMs)
  }

  /**
   * Returns the items that are waiting for a retry, each with its failure reason and the remaining
   * delay in milliseconds.
   */
  list(): { item: SyncItem; reason: string; retryInMs: number }[] {
    const nowMs = this.#clock.monotonicMs()
    return [...this.#failures].flatMap(([item, { reason, untilMs }]) =>
      untilMs === 0 ? [] : [{ item, reason, retryInMs: Math.max(0, untilMs - nowMs) }],
    )
  }
}

/**
 * Tracks the items that are missing on one side. A scan can miss an item that is being moved, so a
 * later scan must confirm that it is gone.
 */
export class MissingItems {
  readonly #side: Side
  readonly #waitMs: number
  readonly #clock: MonotonicClock
  /** Time at which each item was first found missing, or undefined once it is confirmed gone. */
  #since = new Map<SyncItem, number | undefined>()

  /**
   * Creates a tracker for one side.
   * @param waitMs minimum time between the scan that misses an item and the scan that confirms it
   */
  constructor(side: Side, waitMs: number, clock: MonotonicClock) {
    this.#side = side
    this.#waitMs = waitMs
    this.#clock = clock
  }

  /**
   * Updates the missing items from the tree. Call it after each scan.
   * @param isProof whether the scan would have found an item that was moved before the scan started
   */
  update({ unsettled }: SyncTree, isProof: boolean): void {
    const nowMs = this.#clock.monotonicMs()
    const before = this.#since
    this.#since = new Map()
    for (const item of unsettled) {
      if (!item.base || item[this.#side]) continue
      const sinceMs = before.has(item) ? before.get(item) : nowMs
      const isSure =
        sinceMs === undefined || (before.has(item) && isProof && nowMs - sinceMs >= this.#waitMs)
      this.#since.set(item, isSure ? undefined : sinceMs)
    }
  }

  /**
   * Returns the missing items that are not yet confirmed gone. The next scan must look for them
   * again.
   */
  unsure(): SyncItem[] {
    return [...this.#since.keys()].filter((item) => !this.isSure(item))
  }

  /** Checks whether a later scan has confirmed that the item is gone. */
  isSure(item: SyncItem): boolean {
    return this.#since.has(item) && this.#since.get(item) === undefined
  }

  /**
   * Returns the milliseconds until a scan can confirm the next missing item, or undefined if there
   * is nothing to confirm.
   */
  dueInMs(): number | undefined {
    let firstMs: number | undefined
    for (const [item, sinceMs] of this.#since) {
      if (sinceMs !== undefined && item.base) firstMs = Math.min(sinceMs, firstMs ?? sinceMs)
    }
    return firstMs === undefined
      ? undefined
      : Math.max(0, firstMs + this.#waitMs - this.#clock.monotonicMs())
  }
}

/** Tracks local files that cannot be read yet because they are being written. */
export class BusyItems {
  readonly #clock: MonotonicClock
  /** Time at which each file was first found to be busy, in its current streak of modifications. */
  readonly #since = new Map<SyncItem, number>()
  /** Size of each file when it became busy. */
  readonly #sizes = new WeakMap<SyncItem, number>()
  /** For each growing file, the entry that was last allowed to sync, and when. */
  readonly #released = new WeakMap<SyncItem, { entry: SyncEntry | undefined; atMs: number }>()

  constructor(clock: MonotonicClock) {
    this.#clock = clock
  }

  /**
   * Marks a file as being written.
   * @returns whether the pass should still wait for the file to settle
   */
  add(item: SyncItem): boolean {
    const nowMs = this.#clock.monotonicMs()
    if (!this.#since.has(item)) {
      this.#since.set(item, this.#wasReleasedLately(item) ? nowMs - BUSY_MS : nowMs)
      this.#sizes.set(item, item.local!.sizeBytes)
    }
    return nowMs - this.#since.get(item)! < BUSY_MS
  }

  /**
   * Decides whether a file that is still being written should be synced in its current state.
   * Returns true if it has grown, but at most once per `GROWING_MS`.
   */
  releases(item: SyncItem): boolean {
    if (this.#released.get(item)?.entry === item.local) return true
    if (this.#wasReleasedLately(item) || item.local!.sizeBytes <= this.#sizes.get(item)!)
      return false
    this.#released.set(item, { entry: item.local, atMs: this.#clock.monotonicMs() })
    return true
  }

  #wasReleasedLately(item: SyncItem): boolean {
    return this.#clock.monotonicMs() - (this.#released.get(item)?.atMs ?? -Infinity) < GROWING_MS
  }

  /** Stops tracking a file that is no longer being written. */
  delete(item: SyncItem): void {
    this.#since.delete(item)
  }

  /**
   * Returns the files that have been busy for too long to wait for, in the same form as
   * {@link FailedItems.list}.
   */
  list(): { item: SyncItem; reason: string; retryInMs: number }[] {
    for (const item of this.#since.keys())
      if (!item.local || item.local.content !== undefined) this.#since.delete(item)
    const reason = 'a program keeps writing to it'
    const nowMs = this.#clock.monotonicMs()
    return [...this.#since].flatMap(([item, sinceMs]) =>
      nowMs - sinceMs < BUSY_MS ? [] : { item, reason, retryInMs: RETRY_MIN_MS },
    )
  }
}
