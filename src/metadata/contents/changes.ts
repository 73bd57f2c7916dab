/**
 * A log of the most recent changes to the ledger, stored in the replicated state as a ring buffer
 * of pages. A node that persists data derived from the ledger also persists its position in this
 * log. After a restart or a snapshot installation, it then only needs to read what has changed
 * since. This module is pure.
 *
 * A position includes a hash of all changes before it, so it won't be found in a state whose
 * history has diverged, or in one that was restored from an older backup. See
 * docs/internals/store.md#startup.
 */

import { sha256 } from '../../content/index.js'
import * as wire from '../../wire/state/messages.js'
import type { LedgerChange, LedgerPage } from '../../wire/state/types.js'
import {
  type Getter,
  type KeyText,
  keyOf,
  PREFIX,
  type RecordTransaction,
  recordCodec,
} from '../state-machine/index.js'

/** Number of changes per page. It is small because every change rewrites the open page. */
const PAGE_CHANGES = 32
/** Number of pages in the ring buffer, which holds 65,536 changes in about 5 MB. */
const PAGES = 2048

const LEDGER_PAGES = recordCodec('changes of the ledger', wire.LedgerPage)
const OPEN_KEY = keyOf(PREFIX.ledgerChanges, 'open')
const FIRST_PAGE: LedgerPage = { number: 0, before: '', changes: [] }

/** A position between two changes in the ledger's change log. It can be serialized as JSON. */
export interface LedgerPosition {
  page: number
  /** The number of changes in the page that precede this position. */
  changes: number
  hash: string
}

/**
 * Appends an entry to the ledger's change log. Call it when a command writes an extent record, an
 * extent's link to a content record, or a placement.
 */
export function noteChange(records: RecordTransaction, change: LedgerChange): void {
  const open = records.slot(OPEN_KEY, LEDGER_PAGES, FIRST_PAGE)
  const page = open.now!
  if (page.changes.some(({ key, index }) => index === change.index && key === change.key)) return
  if (page.changes.length < PAGE_CHANGES) {
    records.set(open, { ...page, changes: [...page.changes, change] })
    return
  }
  records.set(records.slot(pageKey(page.number), LEDGER_PAGES), page)
  records.set(open, { number: page.number + 1, before: endOfPage(page).hash, changes: [change] })
}

/**
 * Returns the change log page that contains the most recent change. This is cheap, and the page is
 * immutable. Use {@link endOfPage} to convert it to a position.
 */
export function latestLedgerPage(state: Getter): LedgerPage {
  return state.get(OPEN_KEY)?.record(LEDGER_PAGES) ?? FIRST_PAGE
}

/** Returns the position just after the page's last change. */
export function endOfPage({ number, before, changes }: LedgerPage): LedgerPosition {
  const lines = changes.map(({ index, timeMs, key }) => `${index} ${timeMs} ${key}`)
  const digest = sha256(Buffer.from([before, ...lines].join('\n')))
  return { page: number, changes: changes.length, hash: Buffer.from(digest).toString('hex', 0, 16) }
}

/**
 * Returns the keys that were written after a position, without duplicates.
 *
 * @returns undefined if the position is not in this state's history, or if the changes since then
 *   have been overwritten
 */
export function ledgerKeysSince(state: Getter, from: LedgerPosition): KeyText[] | undefined {
  // A persisted position may be corrupt.
  if (!Number.isSafeInteger(from.page) || from.page < 0) return undefined
  const latest = latestLedgerPage(state)
  const pageAt = (number: number) =>
    number === latest.number ? latest : state.get(pageKey(number))?.record(LEDGER_PAGES)
  const first = pageAt(from.page)
  if (first?.number !== from.page) return undefined
  const passed = { ...first, changes: first.changes.slice(0, from.changes) }
  if (endOfPage(passed).hash !== from.hash) return undefined
  const keys = new Set(first.changes.slice(from.changes).map(({ key }) => key))
  for (let number = from.page + 1; number <= latest.number; number++) {
    for (const { key } of pageAt(number)!.changes) keys.add(key)
  }
  return [...keys]
}

/**
 * Checks whether a position is provably absent from this state's history, which means that the
 * state was rolled back. Returns false if the position is too old to tell.
 */
export function isLedgerRolledBack(state: Getter, position: LedgerPosition): boolean {
  const isKept = latestLedgerPage(state).number - position.page < PAGES
  return isKept && ledgerKeysSince(state, position) === undefined
}

function pageKey(number: number): KeyText {
  return keyOf(PREFIX.ledgerChanges, number % PAGES)
}
