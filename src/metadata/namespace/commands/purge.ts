/**
 * The `purge` command, which permanently deletes the files and past versions that refer to the
 * given content. Once the last reference is gone, it records the content as purged. Pure.
 */

import { DpsError } from '../../../base/index.js'
import * as wire from '../../../wire/state/messages.js'
import type { NamespaceEntry } from '../../../wire/state/types.js'
import { isSameFile, markPurged, markSlices, PURGES, purgeKey } from '../../contents/index.js'
import type { Span } from '../../seals/index.js'
import { isLockedEntry, lockedObject } from '../object-lock.js'
import { pathAt } from '../reads.js'
import { pastVersionOf } from '../records.js'
import { namespaceCommand } from './define.js'
import { checkAuthor, dropPast, spanOf, spanOfEntry } from './past.js'
import type { NamespaceTransaction } from './transaction.js'

/**
 * Maximum number of entries in one `purge` command. The same limit applies separately to past
 * versions.
 */
export const PURGE_ITEMS_MAX = 256

/**
 * Permanently deletes the listed entries and past versions if they still have the given content.
 * @throws FAILED_PRECONDITION if a locked history block needs the content
 */
export const purge = namespaceCommand({
  type: 'purge',
  tag: 126,
  request: wire.Purge,
  result: wire.PurgeResult,
  audit: ({ entries: [entry], versions: [number = 0] }, before) => ({
    path: entry
      ? pathAt(before, { directoryId: entry.directoryId, names: [entry.name] })
      : pastVersionOf(before, number)?.path,
    isPiece: true,
  }),
  apply: (tx, { fileId, entries, versions, by }) => {
    checkAuthor(by)
    tx.noteIrreversible(by)
    const { ledger } = tx
    const stored = ledger.segments(fileId)?.map((each) => each.fileId) ?? [fileId]
    const extents = stored.map((id) => ledger.content(id)?.extent)
    for (const { directoryId, name } of entries) {
      if (tx.isBudgetExhausted) break
      const entry = tx.entry(directoryId, name)
      if (entry?.kind !== 'file' || !isSameFile(entry.fileId, fileId)) continue
      checkLock(tx, entry, spanOfEntry(entry))
      tx.setEntry(directoryId, name, undefined)
      tx.unrefer(entry)
    }
    for (const number of versions) {
      if (tx.isBudgetExhausted) break
      const past = tx.pastVersion(number)
      if (past?.entry.kind !== 'file' || !isSameFile(past.entry.fileId, fileId)) continue
      checkLock(tx, past.entry, spanOf(past))
      dropPast(tx, number, past)
    }
    const isGone = !tx.hasContent(fileId)
    const purged = { timeMs: tx.nowMs, by }
    if (isGone) tx.setRecord(purgeKey(fileId), purged, PURGES)
    else if (entries.length + versions.length > 0) return { isGone }
    // Segments and slices that other files still need may contain the purged bytes, so mark them
    // for rewriting.
    for (const [at, id] of stored.entries()) {
      const isKept = ledger.content(id) !== undefined
      const extent = extents[at]
      if (isGone && isKept) markPurged(ledger, id, purged)
      else if (extent !== undefined) markSlices(ledger, extent, purged)
    }
    return { isGone }
  },
})

function checkLock(tx: NamespaceTransaction, entry: NamespaceEntry, span: Span): void {
  if (isLockedEntry(entry, tx.confirmedMs)) throw lockedObject()
  if (tx.isLocked(span)) throw lockedContent()
}

/**
 * Returns the FAILED_PRECONDITION error for a file that cannot be purged because a locked history
 * block contains it.
 */
export function lockedContent(): DpsError {
  return new DpsError(
    'FAILED_PRECONDITION',
    'this file is in a locked part of the version history',
    {
      hint: 'see how long the history is locked: dps-node history retention show',
    },
  )
}
