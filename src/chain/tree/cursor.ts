/** A position in a tree. */
import type { Page, PageName } from './page.js'
import { type PageSource, readChild, readPage } from './pages.js'

/**
 * Moves through the rows of a tree in the order of their keys. On an inner page, the current row stands for
 * everything below it: `enter` goes into it, `next` skips it.
 * Everything that reads a page, the constructor too, throws DATA_LOSS if the page is missing or damaged.
 */
export class TreeCursor {
  readonly #pages: PageSource
  /** From the root to the current page, each with its current row. */
  readonly #path: { page: Page; row: number }[]

  constructor(pages: PageSource, root: PageName) {
    this.#pages = pages
    this.#path = [{ page: readPage(pages, root), row: 0 }]
  }

  get page(): Page {
    return this.#path.at(-1)!.page
  }

  /** The index of the current row in {@link page}. */
  get row(): number {
    return this.#path.at(-1)!.row
  }

  /** True behind the last row of the tree. */
  get isAtEnd(): boolean {
    return this.row === this.page.rows
  }

  /** True if no page of the same level follows the current one. */
  get isOnLastPage(): boolean {
    return this.#path.slice(0, -1).every(({ page, row }) => row === page.rows - 1)
  }

  /** Goes to the first row below the current row of an inner page. */
  enter(): void {
    this.#path.push({ page: readChild(this.#pages, this.page, this.row), row: 0 })
  }

  /** Goes to the next row. After the last row of a page, this is a row of a page above. */
  next(): void {
    const path = this.#path
    path.at(-1)!.row++
    while (path.length > 1 && this.isAtEnd) {
      path.pop()
      path.at(-1)!.row++
    }
  }

  /** Goes to the first row of the next page of the same level. There must be one. */
  nextPage(): void {
    const { level, rows } = this.page
    this.#path.at(-1)!.row = rows - 1
    this.next()
    while (this.page.level > level) this.enter()
  }

  /**
   * Goes to the first row of a level whose key is not below `key`. If there is none, goes behind the last row
   * of the last page. Pages on the way that are already open are not read again.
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
