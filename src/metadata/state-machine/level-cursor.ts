/**
 * Reads a range of a LevelDB database in pages, without silently skipping rows.
 *
 * A LevelDB iterator skips any table or block that it can't read, and classic-level 3.0.0 reports
 * the error only when the iterator is exhausted. Each page therefore uses its own iterator and
 * reads it to the end. See findings/classic-level-limit-hides-errors.sh.
 */
import { DpsError } from '../../base/index.js'
import type { ScrubbedDb } from '../../leveldb/index.js'
import { keyAfter } from './keys.js'
import type { CursorRange } from './state-store.js'
import type { Row } from './view.js'

export type LevelSnapshot = ReturnType<ScrubbedDb['snapshot']>

/** Maximum size of one page, in bytes. The last row may exceed it. */
const PAGE_BYTES = 2 ** 20
/**
 * Offset added to an iterator's limit so that only the native iterator, which uses just the low 32
 * bits, enforces the limit. The native iterator is then exhausted before its JavaScript wrapper
 * stops reading. This is only an optimization, because a page whose iterator was not exhausted is
 * read again. See findings/classic-level-limit-32-bits.sh.
 */
const NATIVE_ONLY = 2 ** 32

export interface LevelPage {
  rows: Row[]
  /** The part of the range that contains exactly these rows. */
  stretch: CursorRange
  /**
   * The remainder of the range, or undefined if this is the last page. Only the last page can be
   * empty.
   */
  rest: CursorRange | undefined
}

/**
 * Reads the first page of a range: at most `limit` rows, or fewer if they are large.
 *
 * @throws LevelDB's own errors, or UNAVAILABLE if rereading the page returns no rows
 */
export async function readPage(
  db: ScrubbedDb,
  snapshot: LevelSnapshot,
  range: CursorRange,
  limit: number,
): Promise<LevelPage> {
  const options = { snapshot, highWaterMarkBytes: PAGE_BYTES }
  const iterator = db.iterator({ ...range, ...options, limit: NATIVE_ONLY + limit })
  let rows: Row[] = await iterator.nextv(limit + 1).finally(() => iterator.close())
  const bytes = rows.reduce((sum, [key, value]) => sum + key.length + value.length, 0)
  if (rows.length > limit || bytes > PAGE_BYTES) {
    const { stretch } = cutAfter(range, rows)
    rows = (await db.iterator({ ...stretch, ...options }).all()).slice(0, limit)
    if (rows.length === 0) throw new DpsError('UNAVAILABLE', `${db.location} could not be read`)
  } else if (rows.length < limit) return { rows, stretch: range, rest: undefined }
  return { rows, ...cutAfter(range, rows) }
}

function cutAfter(range: CursorRange, rows: readonly Row[]) {
  const [last] = rows.at(-1)!
  const at = range.reverse ? last : keyAfter(last)
  const low = { ...range, lt: at }
  const high = { ...range, gte: at }
  return range.reverse ? { stretch: high, rest: low } : { stretch: low, rest: high }
}
