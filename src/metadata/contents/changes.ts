/**
 * The latest changes of the ledger, as a ring of pages in the state. A node that saves something derived from the
 * ledger saves its position here too. After a restart or a snapshot it then reads only what has changed since. Pure.
 *
 * A position has a hash of all changes before it. So it is not found in a state with another past, or in one that was
 * restored from an earlier backup. See docs/decisions/0129-a-start-reads-what-has-changed.md.
 */

import { sha256 } from '../../content/index.js'
import * as wire from '../../wire/state/messages.js'
import type { LedgerChange, LedgerPage } from '../../wire/state/types.js'
import {
  type Getter,
  type KeyText,
  keyOf,
  PREFIX,
  type RecordDraft,
  recordCodec,
} from '../machine/index.js'

/** Each change writes the open page again, so it is small. */
const PAGE_CHANGES = 32
/** The ring has 65,536 changes, in about 5 MB. */
const PAGES = 2048

const LEDGER_PAGES = recordCodec('changes of the ledger', wire.LedgerPage)
const OPEN_KEY = keyOf(PREFIX.ledgerChanges, 'open')
const FIRST_PAGE: LedgerPage = { number: 0, before: '', changes: [] }

/** A place between two changes. It can be saved as JSON. */
export interface LedgerPosition {
  page: number
  /** The number of the page's changes that are before this place. */
  changes: number
  hash: string
}

/** Notes that a command has written the key of an extent, of one of its contents, or of one of its placements. */
export function noteChange(records: RecordDraft, change: LedgerChange): void {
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

/** The page with the latest change. It is cheap to get and never changes; {@link endOfPage} makes a position of it. */
export function latestLedgerPage(state: Getter): LedgerPage {
  return state.get(OPEN_KEY)?.record(LEDGER_PAGES) ?? FIRST_PAGE
}

/** The position after the page's last change. */
export function endOfPage({ number, before, changes }: LedgerPage): LedgerPosition {
  const lines = changes.map(({ index, timeMs, key }) => `${index} ${timeMs} ${key}`)
  const digest = sha256(Buffer.from([before, ...lines].join('\n')))
  return { page: number, changes: changes.length, hash: Buffer.from(digest).toString('hex', 0, 16) }
}

/**
 * The keys that were written after a position, each once.
 *
 * @returns undefined if this state has not passed the position, or no longer has all changes since
 */
export function ledgerKeysSince(state: Getter, from: LedgerPosition): KeyText[] | undefined {
  // A saved position may be damaged.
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

/** Whether this state is known not to have passed a position. That means that it was rolled back. */
export function hasLedgerLost(state: Getter, position: LedgerPosition): boolean {
  const isKept = latestLedgerPage(state).number - position.page < PAGES
  return isKept && ledgerKeysSince(state, position) === undefined
}

function pageKey(number: number): KeyText {
  return keyOf(PREFIX.ledgerChanges, number % PAGES)
}
