/** Reads a tree whose pages arrive from elsewhere, and checks each page before it is used. */
import { DpsError } from '../../base/index.js'
import { TreeCursor } from './cursor.js'
import { compareBytes, Page, type PageName, pageName } from './page.js'
import type { PageSource } from './pages.js'

/** A page that another page refers to. */
export interface PageLink {
  readonly name: PageName
  readonly level: number
  /** The key of its last row. */
  readonly lastKey: Uint8Array
}

/** Finds all pages of a tree, from the root down. */
export class TreeWalk {
  readonly #isKnown: (page: PageLink) => boolean
  /** The pages that were found but not read yet. The root has no link. */
  readonly #open = new Map<PageName, PageLink | undefined>()

  /** @param isKnown true for a page that is skipped, with all pages below it */
  constructor(root: PageName, isKnown: (page: PageLink) => boolean) {
    this.#isKnown = isKnown
    this.#open.set(root, undefined)
  }

  /** The names of at most `limit` pages that must be read next. Empty when the walk is complete. */
  next(limit: number): PageName[] {
    const names = [...this.#open.keys()]
    return names.slice(-limit)
  }

  /** Leaves out a page that is lost, and so those below it. */
  skip(name: PageName): void {
    this.#open.delete(name)
  }

  /**
   * Checks a page that {@link next} has named, and queues its children.
   *
   * @throws DATA_LOSS if these are not the bytes of this page, or if it is in a wrong place of the tree
   */
  add(name: PageName, bytes: Uint8Array): void {
    if (pageName(bytes) !== name) {
      throw new DpsError('DATA_LOSS', `page ${name} is damaged: its bytes have another hash`)
    }
    const page = new Page(name, bytes)
    const link = this.#open.get(name)
    const fits =
      link === undefined ||
      (page.level === link.level &&
        page.rows > 0 &&
        compareBytes(page.key(page.rows - 1), link.lastKey) === 0)
    if (!fits) throw new DpsError('DATA_LOSS', `page ${name} is in a wrong place of its tree`)
    this.#open.delete(name)
    if (page.level === 0) return
    for (let row = 0; row < page.rows; row++) {
      const child = { name: page.child(row), level: page.level - 1, lastKey: page.key(row) }
      if (!this.#isKnown(child)) this.#open.set(child.name, child)
    }
  }
}

/** Returns a function that says whether a tree contains a page, and so everything below it. */
export function pagesOfTree(pages: PageSource, root: PageName): (page: PageLink) => boolean {
  const cursor = new TreeCursor(pages, root)
  const top = cursor.page.level
  return ({ name, level, lastKey }) => {
    if (level > top) return false
    cursor.seek(lastKey, level)
    return cursor.page.name === name
  }
}
