/** The sealed state of a block, which is read exactly like the current state. */
import { type AbortOptions, assert } from '../../base/index.js'
import {
  getRow,
  type PageName,
  type PageSource,
  rowsOf,
  TreeCursor,
  type TreeRow,
} from '../../chain/index.js'
import {
  bytesOfKey,
  type KeyRange,
  type KeyText,
  keyAfter,
  type PageRange,
  type Row,
  StateValue,
  type View,
} from '../machine/index.js'

const PAGE_ROWS = 1000

/**
 * Contains the namespace only: no contents, members or sessions. The constructor and all methods throw
 * DATA_LOSS if a page is damaged.
 */
export class PastView implements View {
  readonly appliedIndex: number
  /** Shared by all reads, so that the pages near the root are read only once. */
  readonly #cursor: TreeCursor

  /** @param index the log index at which the state was sealed */
  constructor(pages: PageSource, { index, root }: { index: number; root: PageName }) {
    this.appliedIndex = index
    this.#cursor = new TreeCursor(pages, root)
  }

  get(key: KeyText): StateValue | undefined {
    const value = getRow(this.#cursor, bytesOfKey(key))
    return value && StateValue.ofBytes(value)
  }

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
      // Reading pages is synchronous, so other work gets its turn here.
      await new Promise((next) => setImmediate(next))
    }
  }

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
