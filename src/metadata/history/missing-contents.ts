/** Finds the files in sealed states whose data the cluster no longer has. */

import { diffTrees, type PageSource, rowsOf, TreeCursor } from '../../signed-history/index.js'
import {
  coldParts,
  contentOf,
  copiesCount,
  type FileId,
  purgeOf,
  storedAs,
} from '../contents/index.js'
import {
  ENTRIES,
  entryDirectoryOf,
  entryNameOf,
  isUploadPath,
  type Place,
  pathAt,
} from '../namespace/index.js'
import { type Getter, type KeyText, PREFIX, rangeOf, textOfKey } from '../state-machine/index.js'
import type { KeptState } from './find.js'
import { SealedView } from './past-view.js'

/**
 * The reason why a file's data is missing:
 *
 * - `purged`: it was destroyed with `purge`
 * - `deleted`: it was deleted from the trash, or was replaced or removed in a folder that keeps no
 *   versions
 * - `lost`: the cluster should have it, but no member does
 */
export type MissingCause = 'purged' | 'deleted' | 'lost'

/** A file that appears in sealed states but whose data is missing. */
export interface MissingFile {
  path: string
  cause: MissingCause
  /** Heights of the first and the last block whose state contains the file. */
  firstHeight: number
  lastHeight: number
}

export interface SealedContents {
  /** Number of retained states that were examined. */
  states: number
  /** Number of retained states that this node doesn't have yet. */
  unreadStates: number
  /** Number of states in which at least one file's data is missing. */
  incompleteStates: number
  /** Number of files with missing data, by cause. */
  purged: number
  deleted: number
  lost: number
  /** The first {@link LISTED_MAX} files with missing data. */
  files: MissingFile[]
}

const LISTED_MAX = 1000

/**
 * Finds files with missing data by comparing sealed states with the cluster's current records,
 * without reading any file data. Reads the first state in full, and only the differences for the
 * later ones. Yields after each row, so that the caller can let other work run.
 *
 * @param states ordered oldest first
 * @param reported files that their last holder has reported as lost, even though the records still
 *   list it as having them
 */
export function* findMissing(
  pages: PageSource,
  states: readonly KeptState[],
  now: Getter,
  reported: readonly FileId[] = [],
): Generator<void, Omit<SealedContents, 'unreadStates'>, undefined> {
  const lost = new Set(reported.map(textOfKey))
  const places = new Map<KeyText, { place: Place; fileId: FileId; cause: MissingCause }>()
  const note = (key: Uint8Array, value: Uint8Array | undefined) => {
    const entry = value && ENTRIES.decode(value)
    const cause = entry?.kind === 'file' ? causeOf(now, entry, lost) : undefined
    places.delete(textOfKey(key))
    if (entry?.kind !== 'file' || cause === undefined) return
    const place = { directoryId: entryDirectoryOf(key), names: [entryNameOf(key)] }
    places.set(textOfKey(key), { place, fileId: entry.fileId, cause })
  }
  const found = new Map<string, MissingFile>()
  const counts = { states: states.length, incompleteStates: 0, purged: 0, deleted: 0, lost: 0 }
  for (const [at, { height, version }] of states.entries()) {
    const previous = states[at - 1]
    if (previous === undefined) {
      const rows = rowsOf(new TreeCursor(pages, version.root), rangeOf(PREFIX.entries))
      for (const [key, value] of rows) yield note(key, value)
    } else {
      for (const { key, after } of diffTrees(pages, previous.version.root, version.root)) {
        if (textOfKey(key).startsWith(PREFIX.entries)) note(key, after)
        yield
      }
    }
    const view = new SealedView(pages, version)
    let isComplete = true
    for (const { place, fileId, cause } of places.values()) {
      yield
      // The path is undefined if the file's folder was removed before the state was sealed.
      const path = pathAt(view, place)
      if (path === undefined || isUploadPath(path)) continue
      isComplete = false
      const name = `${textOfKey(fileId)} ${path}`
      const file = found.get(name) ?? { path, cause, firstHeight: height, lastHeight: height }
      if (!found.has(name)) counts[cause]++
      found.set(name, { ...file, lastHeight: height })
    }
    if (!isComplete) counts.incompleteStates++
  }
  return { ...counts, files: [...found.values()].slice(0, LISTED_MAX) }
}

function causeOf(
  now: Getter,
  { fileId, sizeBytes }: { fileId: FileId; sizeBytes: number },
  lost: ReadonlySet<KeyText>,
): MissingCause | undefined {
  const content = contentOf(now, fileId)
  if (content === undefined) return purgeOf(now, fileId) ? 'purged' : 'deleted'
  if (coldParts(now, fileId).some(({ fault }) => fault && fault !== 'unknown')) return 'lost'
  if (content.vault !== undefined) return undefined
  if (lost.size > 0 && storedAs(now, fileId).some((part) => lost.has(textOfKey(part))))
    return 'lost'
  return sizeBytes > 0 && copiesCount(now, fileId) === 0 ? 'lost' : undefined
}
