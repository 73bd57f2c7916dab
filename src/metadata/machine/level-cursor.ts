/**
 * Reads a range of a LevelDB database in pages that have no holes.
 *
 * An iterator skips a table or block that it can't read, and classic-level 3.0.0 reports that only when the iterator runs
 * out. So each page has an iterator of its own that does. See findings/classic-level-limit-hides-errors.sh.
 */
import { DpsError } from '../../base/index.js'
import type { ScrubbedDb } from '../../leveldb/index.js'
import { keyAfter } from './keys.js'
import type { CursorRange } from './state-store.js'
import type { Row } from './view.js'

export type LevelSnapshot = ReturnType<ScrubbedDb['snapshot']>

/** Memory limit of one page. The last row may exceed it. */
const PAGE_BYTES = 2 ** 20
/**
 * The native iterator takes only the low 32 bits of its limit. So with this added, it runs out at the limit, before
 * the JavaScript around it stops asking. That only saves time: a page that has not run out is read again. See
 * findings/classic-level-limit-32-bits.sh.
 */
const NATIVE_ONLY = 2 ** 32

export interface LevelPage {
  rows: Row[]
  /** The part of the range that has these rows and no others. */
  stretch: CursorRange
  /** Undefined at the end of the range. Only then may `rows` be empty. */
  rest: CursorRange | undefined
}

/**
 * Reads the first rows of a range: at most `limit`, fewer if they are large.
 *
 * @throws the errors of LevelDB, UNAVAILABLE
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
