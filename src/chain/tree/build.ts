/** Writes trees. Equal rows give equal pages and an equal root. */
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

/** Cuts the rows of one level into pages. */
export class LevelWriter {
  readonly #level: number
  readonly #cut: CutRule
  readonly #emit: (row: TreeRow, page: NewPage) => void
  #rows: TreeRow[] = []
  #size = 0

  /** @param emit gets each page, with its row for the level above */
  constructor(level: number, cut: CutRule, emit: (row: TreeRow, page: NewPage) => void) {
    this.#level = level
    this.#cut = cut
    this.#emit = emit
  }

  /** True if the next row begins a page. */
  get isBetweenPages(): boolean {
    return this.#rows.length === 0
  }

  add(row: TreeRow): void {
    const [key, value] = row
    const rowBytes = key.length + value.length
    this.#rows.push(row)
    this.#size += rowBytes
    if (this.#cut(this.#level, this.#rows.length, this.#size, key, rowBytes)) this.endPage()
  }

  /** Ends the last page of the level. */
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
  /** The row of the first page. It is added to the level above only when there is a second page. */
  first: TreeRow | undefined
  pages: number
}

/**
 * Builds a tree from sorted rows. The memory doesn't grow with the number of rows: only one page of each
 * level is open.
 */
export class TreeBuilder {
  readonly #cut: CutRule
  readonly #write: (page: NewPage) => void
  readonly #bottom: number
  readonly #levels: Level[] = []
  #lastKey: Uint8Array | undefined

  /** @param bottom the level of the rows that `add` gets */
  constructor(cut: CutRule, write: (page: NewPage) => void, bottom = 0) {
    this.#cut = cut
    this.#write = write
    this.#bottom = bottom
  }

  /** Adds the next row. Keys must ascend in byte order. @throws INVALID_ARGUMENT if the row is too large */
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

  /** Writes the remaining pages, and returns the name of the root. */
  finish(): PageName {
    for (const level of this.#levels) {
      level.writer.endPage()
      // The only page of its level is the root.
      if (level.pages === 1) return Buffer.from(level.first![1]).toString('hex')
    }
    const page = emptyPage()
    this.#write(page)
    return page.name
  }
}

/** The root of a tree without rows. */
export function emptyPage(): NewPage {
  const bytes = encodePage(0, [])
  return { name: pageName(bytes), bytes }
}

/** @throws INVALID_ARGUMENT if the row is too large for a page */
export function checkRow([key, value]: TreeRow): void {
  if (key.length > ROW_KEY_BYTES_MAX || key.length + value.length > ROW_BYTES_MAX) {
    throw new DpsError(
      'INVALID_ARGUMENT',
      `a row with a key of ${key.length} bytes and a value of ${value.length} bytes is too large for a page`,
    )
  }
}
