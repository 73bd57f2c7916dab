/**
 * Functions for reading trees. Unless noted otherwise, they throw DATA_LOSS if a page is missing or
 * corrupt.
 */
import { toDpsError } from '../../base/index.js'
import { TreeCursor } from './cursor.js'
import { compareBytes, type Page, type PageName, type TreeRow } from './page.js'
import { type PageSource, readChild, readPage } from './pages.js'

/**
 * Returns the value of a key as a view into its page, or undefined if the tree doesn't contain the
 * key.
 *
 * @param cursor may be at any position in the tree. Pages that are already on its path are not read
 *   again
 * @throws DATA_LOSS if a page is missing or corrupt
 */
export function getRow(cursor: TreeCursor, key: Uint8Array): Uint8Array | undefined {
  cursor.seek(key)
  if (cursor.isAtEnd || compareBytes(cursor.page.key(cursor.row), key) !== 0) return undefined
  return cursor.page.value(cursor.row)
}

/**
 * Yields the rows from `gte` (inclusive) to `lt` (exclusive), in key order.
 *
 * @param cursor see {@link getRow}. It must not be moved by anything else during the iteration
 * @throws DATA_LOSS if a page is missing or corrupt
 */
export function* rowsOf(
  cursor: TreeCursor,
  { gte, lt }: { gte?: Uint8Array; lt?: Uint8Array } = {},
): Generator<TreeRow, void, undefined> {
  cursor.seek(gte ?? new Uint8Array(0))
  while (!cursor.isAtEnd) {
    if (cursor.page.level > 0) {
      cursor.enter()
      continue
    }
    const key = cursor.page.key(cursor.row)
    if (lt !== undefined && compareBytes(key, lt) >= 0) return
    yield [key, cursor.page.value(cursor.row)]
    cursor.next()
  }
}

export interface RowDifference {
  readonly key: Uint8Array
  /** The value in the first tree, or undefined if that tree doesn't contain the key. */
  readonly before: Uint8Array | undefined
  /** The value in the second tree, or undefined if that tree doesn't contain the key. */
  readonly after: Uint8Array | undefined
}

/**
 * Yields the rows that differ between two trees, in key order. Pages that both trees share are not
 * read, so the running time depends on the number of differences rather than on the size of the
 * trees.
 *
 * @throws DATA_LOSS if a page is missing or corrupt
 */
export function* diffTrees(
  pages: PageSource,
  before: PageName,
  after: PageName,
): Generator<RowDifference, void, undefined> {
  if (before === after) return
  const a = new TreeCursor(pages, before)
  const b = new TreeCursor(pages, after)
  while (!a.isAtEnd || !b.isAtEnd) {
    const levelA = a.isAtEnd ? 0 : a.page.level
    const levelB = b.isAtEnd ? 0 : b.page.level
    if (levelA > levelB) a.enter()
    else if (levelB > levelA) b.enter()
    else if (!a.isAtEnd && !b.isAtEnd && a.page.rowEquals(a.row, b.page, b.row)) {
      // Equal rows on inner pages mean that their whole subtrees are equal.
      a.next()
      b.next()
    } else if (levelA > 0) {
      const isSame = a.page.child(a.row) === b.page.child(b.row)
      for (const cursor of [a, b]) isSame ? cursor.next() : cursor.enter()
    } else {
      const difference = compareRows(a, b)
      if (difference !== undefined) yield difference
    }
  }
}

/**
 * Compares the current rows of two cursors and returns their difference, if any. Advances the
 * cursor with the lower key, or both cursors if the keys are equal.
 */
function compareRows(a: TreeCursor, b: TreeCursor): RowDifference | undefined {
  const keyA = a.isAtEnd ? undefined : a.page.key(a.row)
  const keyB = b.isAtEnd ? undefined : b.page.key(b.row)
  let order = keyA === undefined ? 1 : -1
  if (keyA !== undefined && keyB !== undefined) order = compareBytes(keyA, keyB)
  const before = order <= 0 ? a.page.value(a.row) : undefined
  const after = order >= 0 ? b.page.value(b.row) : undefined
  if (order <= 0) a.next()
  if (order >= 0) b.next()
  if (order === 0 && compareBytes(before!, after!) === 0) return undefined
  return { key: (order <= 0 ? keyA : keyB)!, before, after }
}

/**
 * Reads and verifies all pages of a tree. Yields one value per page: a description of its fault, or
 * undefined if it is intact.
 *
 * @param checked pages to skip because they were already verified as part of another tree. The
 *   pages of this tree are added to the set
 */
export function* checkTree(
  pages: PageSource,
  root: PageName,
  checked: Set<PageName>,
): Generator<string | undefined, void, undefined> {
  const todo: { name: PageName; read(): Page }[] = [
    { name: root, read: () => readPage(pages, root) },
  ]
  for (let next = todo.pop(); next !== undefined; next = todo.pop()) {
    if (checked.has(next.name)) continue
    checked.add(next.name)
    let problem: string | undefined
    try {
      const page = next.read()
      for (let row = page.level === 0 ? 0 : page.rows; row > 0; row--) {
        todo.push({ name: page.child(row - 1), read: () => readChild(pages, page, row - 1) })
      }
    } catch (error) {
      problem = toDpsError(error).message
    }
    yield problem
  }
}
