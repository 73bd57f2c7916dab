/**
 * Read access to the replicated state, by single key or by ordered key range. Values are immutable.
 */
import type { AbortOptions } from '../../base/index.js'
import type { KeyText } from './keys.js'
import type { StateValue } from './state-value.js'

export type Row = readonly [key: Uint8Array, value: Uint8Array]

/** A range of keys in byte order, from `gte` (inclusive) to `lt` (exclusive). */
export interface KeyRange {
  gte: Uint8Array
  lt: Uint8Array
  /**
   * Maximum total number of rows across all pages.
   *
   * @default no limit
   */
  limit?: number
  /**
   * If true, the range is read backwards from its end.
   *
   * @default false
   */
  reverse?: boolean
}

export interface PageRange {
  gte: Uint8Array
  lt: Uint8Array
  /** Maximum number of rows in the page. */
  limit: number
}

/** Synchronous access to single keys, as used by command handlers. */
export interface Getter {
  /**
   * Returns the value of a key, or undefined if it doesn't exist. Corruption never makes a key
   * appear to be missing.
   *
   * @throws DATA_LOSS if the state is corrupt
   */
  get(key: KeyText): StateValue | undefined
}

/**
 * A live view of one replica's state at `appliedIndex`. New entries may be applied while it is
 * being read.
 */
export interface View extends Getter {
  readonly appliedIndex: number
  /**
   * Yields the rows of a range in key order, in pages of at most 1,000. Each page is consistent,
   * and no page is older than the one before it. A row that exists for the whole duration of a long
   * listing therefore appears in it exactly once.
   */
  range(range: KeyRange, options?: AbortOptions): AsyncIterable<readonly Row[]>
  /**
   * Reads one page of a range, and lets the caller read related records from the same state.
   *
   * @param use called once with the rows in key order, and with the key at which the next page
   *   starts (undefined after the last page). Its calls to `get` see the same state as the rows.
   */
  page<T>(
    range: PageRange,
    use: (rows: readonly Row[], next: Uint8Array | undefined) => T,
    options?: AbortOptions,
  ): Promise<T>
  /**
   * Verifies the database files that cover the given keys, unless they were verified in the last
   * ten minutes. Normal reads verify a file only once an hour, so call this before deleting data on
   * the grounds that a record is missing. Only views that are backed by files have this method.
   *
   * @param keys the keys whose files to verify. By default, all files are verified
   * @throws DATA_LOSS if a file is corrupt
   * @throws UNAVAILABLE if a file can't be read
   */
  checkFiles?(keys?: readonly KeyText[]): Promise<void>
}
