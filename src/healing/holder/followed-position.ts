/**
 * Records the ledger position up to which this node's placements are in sync, so that startup only
 * has to read later changes.
 *
 * The position is stored in the same database as the placements and is written after them. A crash
 * or a restored backup of that database can therefore only leave it too early, which is harmless.
 */
import type { Table } from '../../base/index.js'
import {
  endOfPage,
  type Getter,
  isLedgerRolledBack,
  type KeyText,
  type LedgerPage,
  type LedgerPosition,
  latestLedgerPage,
  ledgerKeysSince,
} from '../../metadata/index.js'

const KEY = 'position'
/**
 * Number of ledger pages after which the ledger position is saved, even if the changes in them
 * affected only other nodes.
 */
const UNSAVED_PAGES_MAX = 16

interface Saved {
  /** Ledger position before which all changes have been processed. */
  followed?: LedgerPosition
  /**
   * Ledger position of the latest change that may have caused an object to be dropped. A replicated
   * state that has not reached this position may still place the dropped object on this node.
   */
  seen?: LedgerPosition
  /**
   * True if the replicated state was rolled back and the placements have not been compared with it
   * yet. In that case, `followed` and `seen` are unset.
   */
  isAhead?: boolean
}

interface Hold {
  page: LedgerPage | undefined
  isEnded: boolean
}

/** Tracks and persists how far {@link PlacementSync} has processed the ledger. */
export class FollowedPosition {
  readonly #table: Pick<Table, 'get' | 'put' | 'del'>
  /** Ledger page that ends with the latest change that the caller was notified of. */
  #heard: LedgerPage | undefined
  /**
   * Ledger page that ends with the latest change that the caller has processed. Undefined after the
   * state was replaced.
   */
  #followed: LedgerPage | undefined
  /**
   * Active holds (see {@link hold}), which keep the ledger position from advancing, oldest first.
   */
  readonly #holds = new Set<Hold>()
  #saved: Saved | undefined

  constructor(table: Pick<Table, 'get' | 'put' | 'del'>) {
    this.#table = table
  }

  /**
   * Whether the ledger position has fallen so far behind that a sync step should run just to save
   * it.
   */
  get isBehind(): boolean {
    const since = this.#followed?.number ?? Number.POSITIVE_INFINITY
    return (this.#heard?.number ?? 0) - since >= UNSAVED_PAGES_MAX
  }

  /** Records that the caller has been notified of all changes up to the given state. */
  observe(state: Getter): void {
    this.#heard = latestLedgerPage(state)
  }

  /** Invalidates the in-memory position. Call it when the whole state has been replaced. */
  invalidate(): void {
    this.#heard = this.#followed = undefined
    for (const hold of this.#holds) hold.page = undefined
  }

  /**
   * Loads the saved position for use by {@link keysSince}. A corrupt position is treated as
   * missing.
   */
  async load(): Promise<void> {
    const bytes = await this.#table.get(KEY)
    try {
      this.#saved = bytes && JSON.parse(Buffer.from(bytes).toString())
    } catch {
      this.#saved = undefined
    }
  }

  /**
   * Returns the ledger keys written since the saved position, or undefined if a full comparison is
   * required.
   */
  keysSince(state: Getter): KeyText[] | undefined {
    const { followed, seen } = this.#saved ?? {}
    if (!followed || !seen || ledgerKeysSince(state, seen) === undefined) return undefined
    return ledgerKeysSince(state, followed)
  }

  /**
   * Discards the saved position. Call it before a full comparison, because the placements will then
   * no longer correspond to that position.
   *
   * @returns whether the state is older than the placements, for example because only `raft/` was
   *   restored from a backup. This stays true until the next {@link save}, even across restarts.
   */
  async forget(state: Getter): Promise<boolean> {
    const { seen, isAhead = seen !== undefined && isLedgerRolledBack(state, seen) } =
      this.#saved ?? {}
    if (isAhead) await this.#write({ isAhead })
    else if (this.#saved !== undefined) {
      await this.#table.del(KEY)
      this.#saved = undefined
    }
    return isAhead
  }

  /**
   * Persists the position of the given state, so that a later rollback can be detected. Call it
   * before dropping objects based on that state.
   */
  async beforeDropping(state: Getter): Promise<void> {
    if (this.#saved === undefined) return
    await this.#write({ ...this.#saved, seen: endOfPage(latestLedgerPage(state)) })
  }

  /**
   * Keeps the position from advancing while a put places objects, because the caller skips changes
   * to those objects in the meantime.
   *
   * @returns a function that releases the hold. If `hasLeftWork` is true, the hold lasts until the
   *   changes known at that point have been processed.
   */
  hold(): (hasLeftWork: boolean) => void {
    const hold = { page: this.#followed, isEnded: false }
    this.#holds.add(hold)
    return (hasLeftWork) => {
      hold.isEnded = true
      if (!hasLeftWork) this.#holds.delete(hold)
    }
  }

  /**
   * Marks the point at which the caller starts processing all changes that it knows of.
   * @returns a function to call once processing has succeeded, which advances the position
   */
  begin(): () => void {
    const heard = this.#heard
    const ended = [...this.#holds].filter(({ isEnded }) => isEnded)
    return () => {
      this.#followed = heard
      for (const hold of ended) this.#holds.delete(hold)
    }
  }

  /**
   * Saves the ledger position without an fsync. Errors are ignored, because a failed save only
   * means that the next startup reads more changes.
   */
  async save(): Promise<void> {
    const [oldest] = this.#holds
    const page = oldest === undefined ? this.#followed : oldest.page
    if (page === undefined || this.#heard === undefined) return
    await this.#write({ followed: endOfPage(page), seen: endOfPage(this.#heard) }).catch(() => {})
  }

  async #write(saved: Saved): Promise<void> {
    const text = JSON.stringify(saved)
    if (text === JSON.stringify(this.#saved)) return
    await this.#table.put(KEY, Buffer.from(text))
    this.#saved = saved
  }
}
