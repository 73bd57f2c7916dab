/**
 * Remembers how far the placements on this node have followed the ledger, so that a start reads only later changes.
 *
 * The position is in the same database as the placements, and is written after them. So a crash or a backup of that
 * database can only make it too early, and that is harmless.
 */
import type { Table } from '../../base/index.js'
import {
  endOfPage,
  type Getter,
  hasLedgerLost,
  type KeyText,
  type LedgerPage,
  type LedgerPosition,
  latestLedgerPage,
  ledgerKeysSince,
} from '../../metadata/index.js'

const KEY = 'position'
/** After so many pages of changes that concern only other nodes, the position is saved all the same. */
const UNSAVED_PAGES_MAX = 16

interface Saved {
  /** All changes before it were followed. */
  followed?: LedgerPosition
  /** Nothing was dropped because of a later change. A state that has not passed it may still place such a content. */
  seen?: LedgerPosition
  /** Takes the place of both until the placements were compared with a state that was rolled back. */
  isAhead?: boolean
}

interface Hold {
  page: LedgerPage | undefined
  isEnded: boolean
}

export class FollowedPosition {
  readonly #table: Pick<Table, 'get' | 'put' | 'del'>
  /** Ends with the latest change that the caller was told about. */
  #heard: LedgerPage | undefined
  /** Ends with the latest change that the caller has handled. Undefined after the state was replaced. */
  #followed: LedgerPage | undefined
  /** The oldest first. */
  readonly #holds = new Set<Hold>()
  #saved: Saved | undefined

  constructor(table: Pick<Table, 'get' | 'put' | 'del'>) {
    this.#table = table
  }

  /** Whether a step is needed only to save the position. */
  get isBehind(): boolean {
    const since = this.#followed?.number ?? Number.POSITIVE_INFINITY
    return (this.#heard?.number ?? 0) - since >= UNSAVED_PAGES_MAX
  }

  /** Call it when the caller knows about all changes of this state. */
  hear(state: Getter): void {
    this.#heard = latestLedgerPage(state)
  }

  /** Call it when another state has replaced the followed one. */
  doubt(): void {
    this.#heard = this.#followed = undefined
    for (const hold of this.#holds) hold.page = undefined
  }

  /** Reads the saved position, for {@link keysSince}. A damaged one counts as none. */
  async load(): Promise<void> {
    const bytes = await this.#table.get(KEY)
    try {
      this.#saved = bytes && JSON.parse(Buffer.from(bytes).toString())
    } catch {
      this.#saved = undefined
    }
  }

  /** The keys of the ledger that were written since the saved position. Undefined if everything must be compared. */
  keysSince(state: Getter): KeyText[] | undefined {
    const { followed, seen } = this.#saved ?? {}
    if (!followed || !seen || ledgerKeysSince(state, seen) === undefined) return undefined
    return ledgerKeysSince(state, followed)
  }

  /**
   * Call it before everything is compared, because the placements then no longer belong to the saved position.
   *
   * @returns whether the state is older than the placements, for example because only `raft/` was restored from a backup.
   * That stays true until the next {@link save}, even after a restart
   */
  async forget(state: Getter): Promise<boolean> {
    const { seen, isAhead = seen !== undefined && hasLedgerLost(state, seen) } = this.#saved ?? {}
    if (isAhead) await this.#write({ isAhead })
    else if (this.#saved !== undefined) {
      await this.#table.del(KEY)
      this.#saved = undefined
    }
    return isAhead
  }

  /** Call it before contents are dropped because of this state. */
  async beforeDropping(state: Getter): Promise<void> {
    if (this.#saved === undefined) return
    await this.#write({ ...this.#saved, seen: endOfPage(latestLedgerPage(state)) })
  }

  /**
   * Keeps the position where it is while a put places contents, because the caller skips their changes meanwhile.
   *
   * @returns ends the hold. With `hasLeftWork`, it lasts until the changes that are known by then were handled
   */
  hold(): (hasLeftWork: boolean) => void {
    const hold = { page: this.#followed, isEnded: false }
    this.#holds.add(hold)
    return (hasLeftWork) => {
      hold.isEnded = true
      if (!hasLeftWork) this.#holds.delete(hold)
    }
  }

  /** Call it when the caller begins to handle all changes that it knows. @returns call it when that has succeeded */
  begin(): () => void {
    const heard = this.#heard
    const ended = [...this.#holds].filter(({ isEnded }) => isEnded)
    return () => {
      this.#followed = heard
      for (const hold of ended) this.#holds.delete(hold)
    }
  }

  /** Not synced. If it fails, the next start only has more to read. */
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
