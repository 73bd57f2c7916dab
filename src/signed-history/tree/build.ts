/**
 * Builds trees deterministically: the same rows always produce the same pages and the same root.
 */
import { assert, DpsError } from '../../base/index.js'
import type { CutRule } from './cut.js'
import {
  compareBytes,
  encodePage,
  type PageName,
  pageName,
  ROW_BYTES_MAX,
  ROW_KEY_BYTES_MAX,
  type TreeRow,
} from './page.js'
import type { NewPage } from './pages.js'

/** Splits the rows of one tree level into pages. */
export class LevelWriter {
  readonly #level: number
  readonly #cut: CutRule
  readonly #emit: (row: TreeRow, page: NewPage) => void
  #rows: TreeRow[] = []
  #size = 0

  /**
   * Creates a writer for one level of a tree.
   *
   * @param emit called with each finished page and the row that refers to it from the level above
   */
  constructor(level: number, cut: CutRule, emit: (row: TreeRow, page: NewPage) => void) {
    this.#level = level
    this.#cut = cut
    this.#emit = emit
  }

  /** True if no page is open, so that the next row starts a new page. */
  get isBetweenPages(): boolean {
    return this.#rows.length === 0
  }

  /**
   * Appends a row to the current page, and finishes the page if the cut rule puts a boundary after
   * the row.
   */
  add(row: TreeRow): void {
    const [key, value] = row
    const rowBytes = key.length + value.length
    this.#rows.push(row)
    this.#size += rowBytes
    if (this.#cut(this.#level, this.#rows.length, this.#size, key, rowBytes)) this.endPage()
  }

  /**
   * Finishes and emits the current page, if it has any rows. Call this after the last row of the
   * level.
   */
  endPage(): void {
    if (this.isBetweenPages) return
    const bytes = encodePage(this.#level, this.#rows)
    const name = pageName(bytes)
    const lastKey = this.#rows.at(-1)![0]
    this.#rows = []
    this.#size = 0
    this.#emit([lastKey, new Uint8Array(Buffer.from(name, 'hex'))], { name, bytes })
  }
}

interface Level {
  writer: LevelWriter
  /**
   * The parent row for the level's first page. It is added to the level above only once a second
   * page exists.
   */
  first: TreeRow | undefined
  pages: number
}

/**
 * Builds a tree from sorted rows. Memory use doesn't grow with the number of rows, because only one
 * page per level is open at a time.
 */
export class TreeBuilder {
  readonly #cut: CutRule
  readonly #write: (page: NewPage) => void
  readonly #bottom: number
  readonly #levels: Level[] = []
  #lastKey: Uint8Array | undefined

  /**
   * Creates a builder that passes each finished page to `write`.
   *
   * @param bottom the tree level of the rows passed to `add`
   */
  constructor(cut: CutRule, write: (page: NewPage) => void, bottom = 0) {
    this.#cut = cut
    this.#write = write
    this.#bottom = bottom
  }

  /**
   * Adds the next row. Keys must be added in ascending byte order.
   *
   * @throws INVALID_ARGUMENT if the row is too large
   */
  add(row: TreeRow): void {
    checkRow(row)
    assert(
      this.#lastKey === undefined || compareBytes(this.#lastKey, row[0]) < 0,
      'rows are added in the order of their keys',
    )
    this.#lastKey = row[0]
    this.#add(0, row)
  }

  #add(index: number, row: TreeRow): void {
    this.#levels[index] ??= this.#newLevel(index)
    this.#levels[index].writer.add(row)
  }

  #newLevel(index: number): Level {
    const writer = new LevelWriter(this.#bottom + index, this.#cut, (row, page) => {
      this.#write(page)
      level.pages++
      if (level.pages === 1) {
        level.first = row
        return
      }
      if (level.pages === 2) this.#add(index + 1, level.first!)
      this.#add(index + 1, row)
    })
    const level: Level = { writer, first: undefined, pages: 0 }
    return level
  }

  /** Writes the remaining pages, and returns the name (hash) of the tree's root page. */
  finish(): PageName {
    for (const level of this.#levels) {
      level.writer.endPage()
      // The first level that has only one page is the top, and that page is the root.
      if (level.pages === 1) return Buffer.from(level.first![1]).toString('hex')
    }
    const page = emptyPage()
    this.#write(page)
    return page.name
  }
}

/** Returns the root page of an empty tree. */
export function emptyPage(): NewPage {
  const bytes = encodePage(0, [])
  return { name: pageName(bytes), bytes }
}

/**
 * Checks that a row and its key are within the size limits.
 *
 * @throws INVALID_ARGUMENT if the row is too large for a page
 */
export function checkRow([key, value]: TreeRow): void {
  if (key.length > ROW_KEY_BYTES_MAX || key.length + value.length > ROW_BYTES_MAX) {
    throw new DpsError(
      'INVALID_ARGUMENT',
      `a row with a key of ${key.length} bytes and a value of ${value.length} bytes is too large for a page`,
    )
  }
}
