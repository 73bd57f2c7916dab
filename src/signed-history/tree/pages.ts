/** The interface for reading trees from a page store. */
import { DpsError } from '../../base/index.js'
import { Page, type PageName, pageName } from './page.js'

export interface PageSource {
  /**
   * Returns the bytes of a page, which the caller must verify. This is synchronous, because reading
   * a tree is a series of dependent lookups.
   *
   * @returns undefined if the page is missing
   */
  get(name: PageName): Uint8Array | undefined
  /** Called when a page is missing or corrupt, so that the source can replace it. */
  reportCorruption?(name: PageName): void
}

export interface NewPage {
  readonly name: PageName
  readonly bytes: Uint8Array
}

/**
 * Reads a page, verifies its hash and decodes it.
 *
 * @throws DATA_LOSS if the page is missing or its hash doesn't match its name
 */
export function readPage(pages: PageSource, name: PageName): Page {
  const bytes = pages.get(name)
  const isIntact = bytes !== undefined && pageName(bytes) === name
  if (!isIntact) pages.reportCorruption?.(name)
  if (bytes === undefined) throw new DpsError('DATA_LOSS', `page ${name} is missing`)
  if (!isIntact) {
    throw new DpsError('DATA_LOSS', `page ${name} is damaged: its hash does not match`)
  }
  return new Page(name, bytes)
}

/**
 * Reads the child page that a row of `parent` refers to.
 *
 * @throws DATA_LOSS if the page is missing or corrupt, or if its level or last key doesn't match
 *   the parent row. A mismatch is only possible if a malformed tree was signed
 */
export function readChild(pages: PageSource, parent: Page, row: number): Page {
  const child = readPage(pages, parent.child(row))
  const fits =
    child.level === parent.level - 1 &&
    child.rows > 0 &&
    Buffer.compare(child.key(child.rows - 1), parent.key(row)) === 0
  if (!fits) {
    throw new DpsError(
      'DATA_LOSS',
      `page ${child.name} is not a valid child of page ${parent.name}`,
    )
  }
  return child
}
