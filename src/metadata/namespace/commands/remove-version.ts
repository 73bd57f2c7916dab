/**
 * The `removeVersion` command, which atomically removes one version or delete marker of an S3
 * object. The content is kept for any sealed states that contain it. Pure.
 */

import * as wire from '../../../wire/state/messages.js'
import type { RemoveVersion, SeenPast } from '../../../wire/state/types.js'
import { isLockedEntry, lockedObject } from '../object-lock.js'
import { checkExpected, spotAt } from '../walk.js'
import { namespaceCommand } from './define.js'
import { isListed, moveMarkers, versionsChanged } from './markers.js'
import { checkAuthor, deleteEntry, deletePast, spanOf, spanOfEntry } from './past.js'
import { restoreItem } from './restore.js'
import type { NamespaceTransaction } from './transaction.js'

export const removeVersion = namespaceCommand({
  type: 'removeVersion',
  tag: 166,
  request: wire.RemoveVersion,
  version: 3,
  leastVersion: () => 2,
  audit: null,
  apply: applyRemoveVersion,
})

function applyRemoveVersion(
  tx: NamespaceTransaction,
  { place, expected, seen, past, marker, heir, isLatest, by }: RemoveVersion,
): Record<never, never> {
  checkAuthor(by)
  const spot = spotAt(tx, place)
  const { directoryId, name, entry } = spot
  checkExpected(tx, place, entry, expected)
  const isStacked = marker !== undefined && tx.pastVersion(marker)?.laterMarkers !== undefined
  if (isStacked || !seen.every((each) => isAsSeen(tx, each))) throw versionsChanged()
  tx.noteIrreversible(by)
  if (marker !== undefined) moveMarkers(tx, marker)
  else if (past !== undefined) removePast(tx, past, heir)
  else if (entry?.kind === 'file') {
    const isLocked = isLockedEntry(entry, tx.confirmedMs) || tx.isLocked(spanOfEntry(entry))
    if (isLocked) throw lockedObject()
    tx.setEntry(directoryId, name, undefined)
    deleteEntry(tx, spot, { by, isReplaced: true }, tx.version)
  }
  if (isLatest && heir !== undefined) restoreItem(tx, { past: heir, expected: 0 }, by)
  return {}
}

function removePast(tx: NamespaceTransaction, number: number, heir: number | undefined): void {
  const past = tx.pastVersion(number)
  if (past === undefined) return
  if (isLockedEntry(past.entry, tx.confirmedMs) || tx.isLocked(spanOf(past))) throw lockedObject()
  // The object must stay deleted even after this version is gone.
  moveMarkers(tx, number, heir)
  deletePast(tx, number, tx.pastVersion(number)!)
}

function isAsSeen(tx: NamespaceTransaction, { number, isReplaced }: SeenPast): boolean {
  const past = tx.pastVersion(number)
  return past?.isReplaced === isReplaced && isListed(past)
}
