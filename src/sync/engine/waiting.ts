/** What the engine knows about items beside their states. It is kept in memory only: a restart tries everything again. */
import { MINUTE_MS, type MonotonicClock } from '../../base/index.js'
import type { Side, SyncEntry, SyncItem, SyncTree } from '../plan/index.js'
import { isOutdated, reasonOf, STILL_OPEN } from './local-folder.js'

/** An item that wasn't as expected is looked at and tried again at once, this often. */
const ATTEMPTS_MAX = 3
/** The time until a failed item is tried again doubles from the first value to the second. */
const RETRY_MIN_MS = 5_000
const RETRY_MAX_MS = 10 * MINUTE_MS
/** No event tells that a program has closed a file. */
const OPEN_RETRY_MAX_MS = 20_000

/** A file that never comes to rest is a problem after this time, so that a pass doesn't wait for it. */
const BUSY_MS = 10_000
/** A file that grows without a pause is synced after `BUSY_MS`, and then this often. */
const GROWING_MS = MINUTE_MS

interface Failure {
  reason: string
  failures: number
  untilMs: number
  local: SyncEntry | undefined
  remote: SyncEntry | undefined
}

/** Items that have failed. They are left alone for a while, so that they don't hold up the others. */
export class FailedItems {
  readonly #clock: MonotonicClock
  readonly #failures = new Map<SyncItem, Failure>()
  /** In this pass. */
  readonly #attempts = new Map<SyncItem, number>()

  constructor(clock: MonotonicClock) {
    this.#clock = clock
  }

  /** Makes the failed items that have changed, or whose time has come, due again. */
  beginPass(tree: SyncTree): void {
    this.#attempts.clear()
    for (const [item, failure] of this.#failures) {
      const isChanged = item.local !== failure.local || item.remote !== failure.remote
      if (!tree.needsPlan(item)) this.#failures.delete(item)
      else if (isChanged || failure.untilMs <= this.#clock.monotonicMs()) failure.untilMs = 0
    }
  }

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

  delete(item: SyncItem): void {
    this.#failures.delete(item)
  }

  isHeld(item: SyncItem): boolean {
    return Boolean(this.#failures.get(item)?.untilMs)
  }

  /** The items that are held, and the milliseconds until each is tried again. */
  list(): { item: SyncItem; reason: string; retryInMs: number }[] {
    const nowMs = this.#clock.monotonicMs()
    return [...this.#failures].flatMap(([item, { reason, untilMs }]) =>
      untilMs === 0 ? [] : [{ item, reason, retryInMs: Math.max(0, untilMs - nowMs) }],
    )
  }
}

/** Items that are missing on one side. A scan can miss an item that moves, so only a later one shows that it is gone. */
export class MissingItems {
  readonly #side: Side
  readonly #waitMs: number
  readonly #clock: MonotonicClock
  /** Since when each is missing. Undefined if it is surely gone. */
  #since = new Map<SyncItem, number | undefined>()

  /** @param waitMs the least time between the two scans */
  constructor(side: Side, waitMs: number, clock: MonotonicClock) {
    this.#side = side
    this.#waitMs = waitMs
    this.#clock = clock
  }

  /** Call it after each scan. @param isProof whether the scan would have found an item that had moved before it began */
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

  /** The items that the next scan must look for again. */
  unsure(): SyncItem[] {
    return [...this.#since.keys()].filter((item) => !this.isSure(item))
  }

  isSure(item: SyncItem): boolean {
    return this.#since.has(item) && this.#since.get(item) === undefined
  }

  /** Milliseconds until a scan can decide about the next item. Undefined if there is nothing to decide. */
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

/** Local files that can't be read yet, because they are being written. */
export class BusyItems {
  readonly #clock: MonotonicClock
  /** Since when no plan has found each of them quiet. */
  readonly #since = new Map<SyncItem, number>()
  /** The size of each one when it became busy. */
  readonly #sizes = new WeakMap<SyncItem, number>()
  /** The last state in which each one was synced although it was growing. */
  readonly #released = new WeakMap<SyncItem, { entry: SyncEntry | undefined; atMs: number }>()

  constructor(clock: MonotonicClock) {
    this.#clock = clock
  }

  /** @returns whether it is worth waiting for */
  add(item: SyncItem): boolean {
    const nowMs = this.#clock.monotonicMs()
    if (!this.#since.has(item)) {
      this.#since.set(item, this.#wasReleasedLately(item) ? nowMs - BUSY_MS : nowMs)
      this.#sizes.set(item, item.local!.sizeBytes)
    }
    return nowMs - this.#since.get(item)! < BUSY_MS
  }

  /** Whether a file that is not worth waiting for has grown, and is synced now as it is. */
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

  delete(item: SyncItem): void {
    this.#since.delete(item)
  }

  /** The items that are not worth waiting for, as {@link FailedItems.list} has them. */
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
