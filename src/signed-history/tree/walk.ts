/**
 * Traverses a tree whose pages come from an external source, and verifies each page before using
 * it.
 */
import { DpsError } from '../../base/index.js'
import { TreeCursor } from './cursor.js'
import { compareBytes, Page, type PageName, pageName } from './page.js'
import type { PageSource } from './pages.js'

/** A reference from a parent page to a child page. */
export interface PageLink {
  readonly name: PageName
  readonly level: number
  /** The key of the child page's last row. */
  readonly lastKey: Uint8Array
}

/** Discovers all pages of a tree, from the root down. The caller fetches the pages. */
export class TreeWalk {
  readonly #isKnown: (page: PageLink) => boolean
  /**
   * Pages that have been discovered but not yet read, each with the link from its parent. The root
   * has no link.
   */
  readonly #open = new Map<PageName, PageLink | undefined>()

  /**
   * Starts a walk at `root`.
   *
   * @param isKnown returns true if a page and its whole subtree should be skipped
   */
  constructor(root: PageName, isKnown: (page: PageLink) => boolean) {
    this.#isKnown = isKnown
    this.#open.set(root, undefined)
  }

  /**
   * Returns the names of up to `limit` pages to read next, or an empty array when the walk is
   * complete.
   */
  next(limit: number): PageName[] {
    const names = [...this.#open.keys()]
    return names.slice(-limit)
  }

  /** Skips a lost page, along with its whole subtree. */
  skip(name: PageName): void {
    this.#open.delete(name)
  }

  /**
   * Verifies a page that {@link next} asked for, and queues its children.
   *
   * @throws DATA_LOSS if `bytes` don't match the page's name, or if the page doesn't fit its
   *   position in the tree
   */
  add(name: PageName, bytes: Uint8Array): void {
    if (pageName(bytes) !== name) {
      throw new DpsError('DATA_LOSS', `page ${name} is damaged: its hash does not match`)
    }
    const page = new Page(name, bytes)
    const link = this.#open.get(name)
    const fits =
      link === undefined ||
      (page.level === link.level &&
        page.rows > 0 &&
        compareBytes(page.key(page.rows - 1), link.lastKey) === 0)
    if (!fits) throw new DpsError('DATA_LOSS', `page ${name} is in the wrong position in its tree`)
    this.#open.delete(name)
    if (page.level === 0) return
    for (let row = 0; row < page.rows; row++) {
      const child = { name: page.child(row), level: page.level - 1, lastKey: page.key(row) }
      if (!this.#isKnown(child)) this.#open.set(child.name, child)
    }
  }
}

/**
 * Returns a predicate that checks whether a tree contains a given page. If it does, it also
 * contains that page's whole subtree.
 */
export function pagesOfTree(pages: PageSource, root: PageName): (page: PageLink) => boolean {
  const cursor = new TreeCursor(pages, root)
  const top = cursor.page.level
  return ({ name, level, lastKey }) => {
    if (level > top) return false
    cursor.seek(lastKey, level)
    return cursor.page.name === name
  }
}
