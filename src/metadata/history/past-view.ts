/** Presents a block's sealed state through the same interface as the current state. */
import { type AbortOptions, assert } from '../../base/index.js'
import {
  getRow,
  type PageName,
  type PageSource,
  rowsOf,
  TreeCursor,
  type TreeRow,
} from '../../signed-history/index.js'
import {
  bytesOfKey,
  type KeyRange,
  type KeyText,
  keyAfter,
  type PageRange,
  type Row,
  StateValue,
  type View,
} from '../state-machine/index.js'

const PAGE_ROWS = 1000

/**
 * A read-only view of a sealed state. It contains only the namespace, and no content records,
 * members or sessions. The constructor and all methods throw DATA_LOSS if a page is corrupt.
 */
export class SealedView implements View {
  readonly appliedIndex: number
  /** Shared by all reads, so that the pages near the root are read only once. */
  readonly #cursor: TreeCursor

  /**
   * Opens the sealed state with the given root.
   *
   * @param index the log index at which the state was sealed
   */
  constructor(pages: PageSource, { index, root }: { index: number; root: PageName }) {
    this.appliedIndex = index
    this.#cursor = new TreeCursor(pages, root)
  }

  /** Returns the value of a key in the sealed state, or undefined if the key doesn't exist. */
  get(key: KeyText): StateValue | undefined {
    const value = getRow(this.#cursor, bytesOfKey(key))
    return value && StateValue.ofBytes(value)
  }

  /**
   * Yields the rows of a key range in batches, in ascending order. Reverse ranges are not
   * supported.
   */
  async *range(
    { gte, lt, limit = Number.POSITIVE_INFINITY, reverse = false }: KeyRange,
    { signal }: AbortOptions = {},
  ): AsyncGenerator<readonly Row[], void, undefined> {
    assert(!reverse, 'the past is read forwards')
    let from = gte
    for (let left = limit; left > 0; ) {
      signal?.throwIfAborted()
      const rows = this.#rows({ gte: from, lt, limit: Math.min(left, PAGE_ROWS) })
      if (rows.length === 0) return
      left -= rows.length
      from = keyAfter(rows.at(-1)![0])
      yield rows
      // Pages are read synchronously, so yield to the event loop here.
      await new Promise((next) => setImmediate(next))
    }
  }

  /**
   * Reads up to `range.limit` rows and passes them to `use`, along with the key to continue from if
   * the limit was reached.
   */
  async page<T>(
    range: PageRange,
    use: (rows: readonly Row[], next: Uint8Array | undefined) => T,
  ): Promise<T> {
    const rows = this.#rows(range)
    return use(rows, rows.length < range.limit ? undefined : keyAfter(rows.at(-1)![0]))
  }

  #rows({ gte, lt, limit }: PageRange): TreeRow[] {
    const rows: TreeRow[] = []
    for (const row of rowsOf(this.#cursor, { gte, lt })) {
      if (rows.push(row) === limit) break
    }
    return rows
  }
}
