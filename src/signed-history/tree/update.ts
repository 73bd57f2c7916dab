/**
 * Updates trees incrementally. Only the pages that contain changed rows, and their ancestors, are
 * read and written.
 */
import { assert } from '../../base/index.js'
import { checkRow, emptyPage, LevelWriter, TreeBuilder } from './build.js'
import { TreeCursor } from './cursor.js'
import type { CutRule } from './cut.js'
import { compareBytes, Page, type PageName, type TreeRow } from './page.js'
import { type PageSource, readPage } from './pages.js'

/** A key and its new value. The value is undefined if the key is to be removed. */
export type RowChange = readonly [key: Uint8Array, value: Uint8Array | undefined]

export interface TreeUpdate {
  readonly root: PageName
  /** The pages that are in the new tree but not in the old one. */
  readonly added: ReadonlyMap<PageName, Uint8Array>
  /** The pages that are in the old tree but not in the new one. */
  readonly removed: ReadonlySet<PageName>
}

/**
 * Applies changes to a tree. The new root is the same as the one that a `TreeBuilder` would produce
 * for the resulting rows. Yields after each page that it reads or writes, so that the caller can
 * let other work run.
 *
 * @param changes sorted by key, without duplicates. Removing a key that doesn't exist has no effect
 * @throws DATA_LOSS if a page is missing or corrupt
 * @throws INVALID_ARGUMENT if a row is too large
 */
export function* updateTree(
  pages: PageSource,
  cut: CutRule,
  root: PageName,
  changes: readonly RowChange[],
): Generator<void, TreeUpdate, undefined> {
  if (changes.length === 0) return { root, added: new Map(), removed: new Set() }
  checkChanges(changes)
  const update = new Update(pages, cut, root)
  const newRoot = yield* update.run(changes)
  return update.result(newRoot)
}

function checkChanges(changes: readonly RowChange[]): void {
  changes.forEach(([key, value], n) => {
    if (value !== undefined) checkRow([key, value])
    const isSorted = n === 0 || compareBytes(changes[n - 1]![0], key) < 0
    assert(isSorted, 'changes are sorted by their keys')
  })
}

class Update {
  readonly #pages: PageSource
  readonly #cut: CutRule
  readonly #old: TreeCursor
  /**
   * The pages of the old tree that must be replaced. This excludes pages that were only read on the
   * way to other pages.
   */
  readonly #replaced = new Set<PageName>()
  /** The newly written pages. A page may be both here and in `#replaced`. */
  readonly #written = new Map<PageName, Uint8Array>()

  constructor(pages: PageSource, cut: CutRule, root: PageName) {
    this.#pages = pages
    this.#cut = cut
    this.#old = new TreeCursor(pages, root)
  }

  /**
   * Rewrites the tree level by level, from the bottom up, and returns the new root. The pages that
   * change on one level become the row changes for the level above.
   */
  *run(changes: readonly RowChange[]): Generator<void, PageName, undefined> {
    const top = this.#old.page.level
    for (let level = 0; ; level++) {
      const { removed, written } = yield* this.#rewriteLevel(level, changes)
      if (level === top) return this.#finish(top, written)
      changes = mergeChanges(removed, written)
    }
  }

  /**
   * Applies changes to the pages of one level.
   *
   * @returns the last key of each replaced page, and a parent row for each written page
   */
  *#rewriteLevel(level: number, changes: readonly RowChange[]) {
    const removed: Uint8Array[] = []
    const written: TreeRow[] = []
    const writer = new LevelWriter(level, this.#cut, (row, { name, bytes }) => {
      this.#written.set(name, bytes)
      written.push(row)
    })
    for (let at = 0; at < changes.length; ) {
      this.#old.seek(changes[at]![0], level)
      // An old page and a new page both start here. The loop ends when the old and new page
      // boundaries line up again, because the following pages are unaffected.
      for (;;) {
        const { page, isOnLastPage } = this.#old
        this.#replaced.add(page.name)
        if (page.rows > 0) removed.push(page.key(page.rows - 1))
        at = yield* mergeRows(writer, page, changes, at)
        if (isOnLastPage) {
          for (; at < changes.length; at++) yield* addChange(writer, changes[at]!)
          writer.endPage()
        }
        yield
        if (writer.isBetweenPages) break
        this.#old.nextPage()
      }
    }
    return { removed, written }
  }

  /**
   * Builds the upper levels of the updated tree, adding or removing levels as needed, and returns
   * the new root.
   *
   * @param rows a parent row for each new page on the old tree's top level
   */
  #finish(top: number, rows: readonly TreeRow[]): PageName {
    if (rows.length === 0) {
      const { name, bytes } = emptyPage()
      this.#written.set(name, bytes)
      return name
    }
    if (rows.length === 1) return this.#lowestRoot(nameOf(rows[0]!))
    const write = ({ name, bytes }: { name: PageName; bytes: Uint8Array }) =>
      this.#written.set(name, bytes)
    const builder = new TreeBuilder(this.#cut, write, top + 1)
    for (const row of rows) builder.add(row)
    return builder.finish()
  }

  /**
   * Drops inner pages that have a single child from the top of the tree, and returns the resulting
   * root. The root must be on the lowest level that has only one page.
   */
  #lowestRoot(root: PageName): PageName {
    for (let name = root; ; ) {
      const bytes = this.#written.get(name)
      const page = bytes === undefined ? readPage(this.#pages, name) : new Page(name, bytes)
      if (page.level === 0 || page.rows > 1) return name
      if (!this.#written.delete(name)) this.#replaced.add(name)
      name = page.child(0)
    }
  }

  result(root: PageName): TreeUpdate {
    const added = new Map([...this.#written].filter(([name]) => !this.#replaced.has(name)))
    const removed = new Set([...this.#replaced].filter((name) => !this.#written.has(name)))
    return { root, added, removed }
  }
}

/**
 * Writes the rows of a page, merged with the changes up to the page's last key.
 *
 * @returns the index of the first change that was not applied
 */
function* mergeRows(
  writer: LevelWriter,
  page: Page,
  changes: readonly RowChange[],
  at: number,
): Generator<void, number, undefined> {
  for (let row = 0; row < page.rows; row++) {
    const key = page.key(row)
    let order = 1
    while (at < changes.length) {
      order = compareBytes(changes[at]![0], key)
      if (order > 0) break
      yield* addChange(writer, changes[at++]!)
      if (order === 0) break
    }
    if (order !== 0) writer.add([key, page.value(row)])
  }
  return at
}

function* addChange(
  writer: LevelWriter,
  [key, value]: RowChange,
): Generator<void, void, undefined> {
  if (value !== undefined) writer.add([key, value])
  if (writer.isBetweenPages) yield
}

/**
 * Merges removed keys and written rows into one sorted list of changes. If a key is in both lists,
 * the written row wins.
 */
function mergeChanges(removed: readonly Uint8Array[], written: readonly TreeRow[]): RowChange[] {
  const changes: RowChange[] = []
  let at = 0
  for (const row of written) {
    for (; at < removed.length; at++) {
      const order = compareBytes(removed[at]!, row[0])
      if (order > 0) break
      if (order < 0) changes.push([removed[at]!, undefined])
    }
    changes.push(row)
  }
  for (; at < removed.length; at++) changes.push([removed[at]!, undefined])
  return changes
}

function nameOf([, value]: TreeRow): PageName {
  return Buffer.from(value).toString('hex')
}
