/** Exports the history blocks and the stored states as text. */

import { type AbortOptions, DpsError, yieldEvery } from '../../base/index.js'
import {
  type Block,
  checkSaved,
  EXPORT_START,
  type ExportedHistory,
  formatExportItem,
  type HistoryKey,
  type PageName,
  type PageSource,
  parseBlock,
  parseNote,
  rowsOf,
  TreeCursor,
} from '../../signed-history/index.js'
import type { FileId } from '../contents/index.js'
import { ALL_ENTRIES, ENTRIES } from '../namespace/index.js'
import type { PageStore } from '../replica/index.js'
import { blockAt, lastHeight } from '../seals/index.js'
import { type Getter, readFeatureLevel } from '../state-machine/index.js'

interface ExportOptions extends AbortOptions {
  /**
   * The key used to encrypt pages. Blocks are left unencrypted, because they contain no file names.
   */
  key?: HistoryKey | undefined
}

/** A history stored outside of its cluster, in an export file or a vault. */
export type SavedHistory = Pick<ExportedHistory, 'notes' | 'states' | 'pages'> &
  Partial<Pick<ExportedHistory, 'keyId' | 'unknownKey'>>

/**
 * Number of pages to read before yielding to the event loop. Reading this many takes about two
 * milliseconds.
 */
const TURN_PAGES = 32
/**
 * Number of rows to read before yielding to the event loop, which also takes about two
 * milliseconds.
 */
const TURN_ROWS = 1000

/**
 * Yields the lines of a history export in batches: the header, all blocks, all stored pages and an
 * end marker. Each line includes its trailing newline.
 */
export async function* exportLines(
  view: Getter,
  store: PageStore,
  { key, signal }: ExportOptions,
): AsyncGenerator<string[], void, undefined> {
  const level = readFeatureLevel(view)
  yield [formatExportItem({ ...EXPORT_START, ...(level > 1 && { level }) })]
  const blocks = lastHeight(view)
  for (let height = 1; height <= blocks; height++) {
    const block = blockAt(view, height)
    if (block === undefined) throw new DpsError('DATA_LOSS', `block ${height} is missing`)
    const hasState = store.versions.some(({ index }) => index === block.index)
    yield [formatExportItem({ block: block.note, hasState })]
  }
  const names = await store.names()
  let pages = 0
  for (let at = 0; at < names.length; at += TURN_PAGES) {
    signal?.throwIfAborted()
    const lines = names.slice(at, at + TURN_PAGES).flatMap((name) => {
      const page = store.get(name)
      // A missing page was deleted during the export, along with the last state that needed it.
      return page === undefined
        ? []
        : [formatExportItem(key ? { page: key.encrypt(page), key: key.id } : { page })]
    })
    pages += lines.length
    yield lines
  }
  yield [formatExportItem({ end: { blocks, pages } })]
}

/** Yields the ids of all files in a sealed state. An id may appear more than once. */
export async function* fileIdsOf(
  pages: PageSource,
  root: PageName,
  { signal }: AbortOptions = {},
): AsyncGenerator<FileId, void, undefined> {
  const turn = yieldEvery(TURN_ROWS)
  for (const [, value] of rowsOf(new TreeCursor(pages, root), ALL_ENTRIES)) {
    signal?.throwIfAborted()
    const entry = ENTRIES.decode(value)
    if (entry.kind === 'file') yield entry.fileId
    await turn()
  }
}

/**
 * Verifies all blocks and states of a saved history.
 *
 * @throws DATA_LOSS if a block or a state is corrupt
 */
export async function checkExported(
  exported: SavedHistory,
  { signal }: AbortOptions = {},
): Promise<void> {
  const turn = yieldEvery(TURN_PAGES)
  for (const fault of checkSaved(exported)) {
    signal?.throwIfAborted()
    await turn()
    if (fault === undefined) continue
    throw new DpsError('DATA_LOSS', `block ${fault.height} is damaged: ${fault.what}`, {
      hint: 'export the history again, on another member if possible',
    })
  }
}

/**
 * Returns the most recent block whose state is included in the saved history.
 *
 * @throws FAILED_PRECONDITION if there is no such block
 */
export function lastSealed(exported: SavedHistory): Block {
  const height = [...exported.states].at(-1)
  if (height !== undefined) return parseBlock(parseNote(exported.notes[height - 1]!).text)
  if (exported.unknownKey !== undefined) {
    throw new DpsError(
      'FAILED_PRECONDITION',
      'the file is encrypted, and this node does not have its key',
      {
        hint: 'add the key with: dps-node history key add',
      },
    )
  }
  throw new DpsError(
    'FAILED_PRECONDITION',
    'the exported history does not contain a list of files',
    {
      hint: 'export the history on another member: dps-node history export FILE',
    },
  )
}
