/** A cursor for navigating the rows of a Merkle tree. */
import type { Page, PageName } from './page.js'
import { type PageSource, readChild, readPage } from './pages.js'

/**
 * Iterates over the rows of a tree in key order. On an inner page, the current row represents a
 * whole subtree: `enter` descends into it and `next` skips it.
 *
 * Every operation that reads a page, including the constructor, throws DATA_LOSS if the page is
 * missing or corrupt.
 */
export class TreeCursor {
  readonly #pages: PageSource
  /** The pages from the root down to the current page, each with the index of its current row. */
  readonly #path: { page: Page; row: number }[]

  constructor(pages: PageSource, root: PageName) {
    this.#pages = pages
    this.#path = [{ page: readPage(pages, root), row: 0 }]
  }

  /** The page that the cursor is currently on. */
  get page(): Page {
    return this.#path.at(-1)!.page
  }

  /** The index of the current row in {@link page}. */
  get row(): number {
    return this.#path.at(-1)!.row
  }

  /** True if the cursor is past the last row of the tree. */
  get isAtEnd(): boolean {
    return this.row === this.page.rows
  }

  /** True if the current page is the last page on its level. */
  get isOnLastPage(): boolean {
    return this.#path.slice(0, -1).every(({ page, row }) => row === page.rows - 1)
  }

  /**
   * Descends to the first row of the child page that the current row refers to. The cursor must be
   * on an inner page.
   */
  enter(): void {
    this.#path.push({ page: readChild(this.#pages, this.page, this.row), row: 0 })
  }

  /**
   * Advances to the next row. After the last row of a page, the cursor moves up to the next row of
   * an ancestor page.
   */
  next(): void {
    const path = this.#path
    path.at(-1)!.row++
    while (path.length > 1 && this.isAtEnd) {
      path.pop()
      path.at(-1)!.row++
    }
  }

  /** Advances to the first row of the next page on the same level. That page must exist. */
  nextPage(): void {
    const { level, rows } = this.page
    this.#path.at(-1)!.row = rows - 1
    this.next()
    while (this.page.level > level) this.enter()
  }

  /**
   * Moves to the first row on `level` whose key is greater than or equal to `key`, or past the last
   * row of the last page if there is no such row. Pages that are already on the cursor's path are
   * not read again.
   */
  seek(key: Uint8Array, level = 0): void {
    for (let depth = 0; ; depth++) {
      const place = this.#path[depth]!
      const row = place.page.seek(key)
      if (place.page.level === level) {
        place.row = row
        this.#path.length = depth + 1
        return
      }
      // Keys beyond the last row belong to the last page.
      const inner = Math.min(row, place.page.rows - 1)
      if (inner === place.row && depth + 1 < this.#path.length) continue
      place.row = inner
      this.#path.length = depth + 1
      this.enter()
    }
  }
}
