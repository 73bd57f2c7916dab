/**
 * Data structures for the metadata history. Each version is a Merkle tree with content-defined
 * pages (a prolly tree), and versions share their unchanged pages. A chain of signed blocks records
 * the roots of the trees.
 *
 * Goals: the same rows produce the same root on every node, regardless of the order in which they
 * were written; a new version writes only the pages that changed; and both this program and
 * third-party tools can detect any modified byte. Non-goals: databases, peers, and the meaning of
 * the rows. The caller supplies the pages and signs the blocks.
 *
 * @example
 * const builder = new TreeBuilder(cutRule(secret), ({ name, bytes }) => pages.set(name, bytes))
 * for (const row of sortedRows) builder.add(row)
 * const root = builder.finish()
 * getRow(new TreeCursor(pages, root), key)
 */
export * from './blocks/block.js'
export {
  HISTORY_KEY_BYTES,
  HistoryKey,
  HistoryKeys,
  historyKeysFile,
  keyIdOf,
} from './blocks/encryption.js'
export {
  EXPORT_START,
  type ExportItem,
  formatExportItem,
} from './blocks/export.js'
export { checkFile, checkSaved, ExportedHistory } from './blocks/exported-file.js'
export {
  formatNote,
  formatVerifier,
  isSignedBy,
  parseNote,
} from './blocks/note.js'
export {
  ChainCheck,
  type ChainFault,
  type ChainSummary,
  checkChain,
} from './blocks/verify.js'
export { TreeBuilder } from './tree/build.js'
export { TreeCursor } from './tree/cursor.js'
export { type CutRule, cutRule } from './tree/cut.js'
export { type PageName, pageName, ROW_BYTES_MAX, type TreeRow } from './tree/page.js'
export type { NewPage, PageSource } from './tree/pages.js'
export { diffTrees, getRow, type RowDifference, rowsOf } from './tree/read.js'
export { type RowChange, type TreeUpdate, updateTree } from './tree/update.js'
export { pagesOfTree, TreeWalk } from './tree/walk.js'
