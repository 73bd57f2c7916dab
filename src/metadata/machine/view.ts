/**
 * Read access to the replicated state: single keys, and ranges in the order of keys. Values are never
 * changed.
 */
import type { AbortOptions } from '../../base/index.js'
import type { KeyText } from './keys.js'
import type { StateValue } from './state-value.js'

export type Row = readonly [key: Uint8Array, value: Uint8Array]

/** The keys from `gte` up to, but without, `lt`, in the order of their bytes. */
export interface KeyRange {
  gte: Uint8Array
  lt: Uint8Array
  /** The maximum number of rows over all pages. @default no limit */
  limit?: number
  /** Starts at the end of the range. @default false */
  reverse?: boolean
}

export interface PageRange {
  gte: Uint8Array
  lt: Uint8Array
  /** The maximum number of rows. */
  limit: number
}

/** Synchronous access to single keys, for the handlers of commands. */
export interface Getter {
  /** @throws DATA_LOSS if the state is corrupt. A corrupt file never makes a key look absent */
  get(key: KeyText): StateValue | undefined
}

/** The state of one replica at `appliedIndex`. New entries may be applied while it is being read. */
export interface View extends Getter {
  readonly appliedIndex: number
  /**
   * Returns rows in the order of their keys, in pages of at most 1,000. Each page is consistent, and no page
   * is older than the one before it. A long listing therefore contains each row that exists throughout
   * exactly once.
   */
  range(range: KeyRange, options?: AbortOptions): AsyncIterable<readonly Row[]>
  /**
   * Reads one page of a range together with other records that belong to it.
   *
   * @param use called once with the rows, in the order of their keys, and with the key at which the next page
   * begins (undefined after the last page). Its calls to `get` see the state of the same moment.
   */
  page<T>(
    range: PageRange,
    use: (rows: readonly Row[], next: Uint8Array | undefined) => T,
    options?: AbortOptions,
  ): Promise<T>
  /**
   * Verifies the files with these keys again, unless that was done in the last ten minutes. Reads verify a file only once
   * an hour, so call this before anything is destroyed because a record is absent. A view without files lacks it.
   *
   * @param keys @default all keys
   * @throws DATA_LOSS, UNAVAILABLE
   */
  checkFiles?(keys?: readonly KeyText[]): Promise<void>
}
