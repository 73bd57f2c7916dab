/**
 * The `removeVersion` command, which atomically removes one version or delete marker of an S3
 * object. The content is kept for any sealed states that contain it. Pure.
 */

import * as wire from '../../../wire/state/messages.js'
import type { RemoveVersion, SeenPast } from '../../../wire/state/types.js'
import { isLockedEntry, lockedObject } from '../object-lock.js'
import { checkExpected, spotAt } from '../walk.js'
import { namespaceCommand } from './define.js'
import type { NamespaceDraft } from './draft.js'
import { isListed, moveMarkers, versionsChanged } from './markers.js'
import { checkAuthor, deleteEntry, deletePast, spanOf, spanOfEntry } from './past.js'
import { restoreItem } from './restore.js'

export const removeVersion = namespaceCommand({
  type: 'removeVersion',
  tag: 166,
  request: wire.RemoveVersion,
  audit: null,
  apply: applyRemoveVersion,
})

function applyRemoveVersion(
  draft: NamespaceDraft,
  { place, expected, seen, past, marker, heir, isLatest, by }: RemoveVersion,
): Record<never, never> {
  checkAuthor(by)
  const spot = spotAt(draft, place)
  const { directoryId, name, entry } = spot
  checkExpected(draft, place, entry, expected)
  const isStacked = marker !== undefined && draft.pastVersion(marker)?.laterMarkers !== undefined
  if (isStacked || !seen.every((each) => isAsSeen(draft, each))) throw versionsChanged()
  draft.noteIrreversible(by)
  if (marker !== undefined) moveMarkers(draft, marker)
  else if (past !== undefined) removePast(draft, past, heir)
  else if (entry?.kind === 'file') {
    const isLocked = isLockedEntry(entry, draft.confirmedMs) || draft.isLocked(spanOfEntry(entry))
    if (isLocked) throw lockedObject()
    draft.setEntry(directoryId, name, undefined)
    deleteEntry(draft, spot, { by, isReplaced: true }, draft.version)
  }
  if (isLatest && heir !== undefined) restoreItem(draft, { past: heir, expected: 0 }, by)
  return {}
}

function removePast(draft: NamespaceDraft, number: number, heir: number | undefined): void {
  const past = draft.pastVersion(number)
  if (past === undefined) return
  if (isLockedEntry(past.entry, draft.confirmedMs) || draft.isLocked(spanOf(past)))
    throw lockedObject()
  // The object must stay deleted even after this version is gone.
  moveMarkers(draft, number, heir)
  deletePast(draft, number, draft.pastVersion(number)!)
}

function isAsSeen(draft: NamespaceDraft, { number, isReplaced }: SeenPast): boolean {
  const past = draft.pastVersion(number)
  return past?.isReplaced === isReplaced && isListed(past)
}
