/** Finds the files of sealed states whose contents the cluster no longer has. */

import { diffTrees, type PageSource, rowsOf, TreeCursor } from '../../chain/index.js'
import {
  coldParts,
  contentOf,
  copiesCount,
  type FileId,
  purgeOf,
  storedAs,
} from '../contents/index.js'
import { type Getter, type KeyText, PREFIX, rangeOf, textOfKey } from '../machine/index.js'
import {
  ENTRIES,
  entryDirectoryOf,
  entryNameOf,
  isUploadPath,
  type Place,
  pathAt,
} from '../namespace/index.js'
import type { KeptState } from './find.js'
import { PastView } from './past-view.js'

/**
 * - `purged`: destroyed with `purge`
 * - `deleted`: taken out of the trash, or ended in a folder that keeps no versions
 * - `lost`: the cluster should have it, but no member does
 */
export type MissingCause = 'purged' | 'deleted' | 'lost'

/** A content that a path had in sealed states. */
export interface MissingFile {
  path: string
  cause: MissingCause
  /** The first and the last block whose state has it. */
  firstHeight: number
  lastHeight: number
}

export interface SealedContents {
  /** The kept states that were read. */
  states: number
  /** The kept states that this node doesn't have yet. */
  unreadStates: number
  /** The states in which at least one file has no content. */
  incompleteStates: number
  /** The numbers of such files. */
  purged: number
  deleted: number
  lost: number
  /** The first {@link LISTED_MAX} of them. */
  files: MissingFile[]
}

const LISTED_MAX = 1000

/**
 * Compares sealed states with the records of the cluster. It reads no bytes of files. Reads the first state completely, and
 * of the others only what differs. Yields after each row, so that the caller can let other work run.
 *
 * @param states the oldest first
 * @param reported contents that their last holder has lost, although the records say that it has them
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
    const view = new PastView(pages, version)
    let isComplete = true
    for (const { place, fileId, cause } of places.values()) {
      yield
      // Undefined in a folder that was removed before the state was sealed.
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
