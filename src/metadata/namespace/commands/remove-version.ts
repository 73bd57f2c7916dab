/** `removeVersion` removes one version or delete marker of an S3 object, in one step. Sealed states keep its content. Pure. */

import { packedBriefly, readMessage } from '../../machine/index.js'
import { flags, flagsOf, readPlace, writePlace } from '../fields.js'
import { isLockedEntry, lockedObject } from '../object-lock.js'
import type { Place } from '../types.js'
import { checkExpected, spotAt } from '../walk.js'
import { namespaceCommand } from './define.js'
import type { NamespaceDraft } from './draft.js'
import { isListed, moveMarkers, versionsChanged } from './markers.js'
import { checkAuthor, deleteEntry, deletePast, spanOf, spanOfEntry } from './past.js'
import { restoreItem } from './restore.js'

/** The removed version, and one on each side of it. */
const SEEN_MAX = 3

/** A past version as the caller has read it. */
export interface SeenPast {
  number: number
  isReplaced: boolean
}

/**
 * A command can't list the versions of a key. So the caller decides what happens, and says what it has read. If the entry
 * or one of these past versions has changed since, the command fails with ABORTED or ALREADY_EXISTS.
 */
export interface RemoveVersionCommand {
  type: 'removeVersion'
  place: Place
  /** The version of the entry. 0: there is none. */
  expected: number
  seen: readonly SeenPast[]
  /** The number of the past version that is removed. Without it and without `marker`, the entry is removed. */
  past?: number
  /** The number of the past version whose only delete marker is removed. */
  marker?: number
  /** The number of the past version before the removed one. It gets the markers that followed the removed one. */
  heir?: number
  /** Whether the latest version is removed. Then the heir becomes the current object. */
  isLatest: boolean
  by: string
}

export const removeVersion = namespaceCommand<RemoveVersionCommand, Record<never, never>>({
  type: 'removeVersion',
  encode: ({ place, expected, seen, past, marker, heir, isLatest, by }) =>
    packedBriefly((into) => {
      into.u8(flags(past !== undefined, marker !== undefined, heir !== undefined, isLatest))
      writePlace(into, place)
      into.u64(expected)
      for (const number of [past, marker, heir]) if (number !== undefined) into.u64(number)
      into.length(seen.length)
      for (const { number, isReplaced } of seen) {
        into.u64(number)
        into.u8(flags(isReplaced))
      }
      into.text(by)
    }),
  decode: (bytes) =>
    readMessage('remove version', bytes, (from) => {
      const bits = flagsOf(from, 4)
      const readSeen = () => ({ number: from.u64(), isReplaced: flagsOf(from, 1) === 1 })
      return {
        type: 'removeVersion',
        place: readPlace(from),
        expected: from.u64(),
        ...(bits & 1 ? { past: from.u64() } : {}),
        ...(bits & 2 ? { marker: from.u64() } : {}),
        ...(bits & 4 ? { heir: from.u64() } : {}),
        isLatest: (bits & 8) !== 0,
        seen: Array.from({ length: from.length(SEEN_MAX) }, readSeen),
        by: from.text(),
      }
    }),
  encodeResult: () => new Uint8Array(0),
  decodeResult: () => ({}),
  apply: applyRemoveVersion,
})

function applyRemoveVersion(
  draft: NamespaceDraft,
  { place, expected, seen, past, marker, heir, isLatest, by }: RemoveVersionCommand,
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
  // The object stays removed, also if this version is gone.
  moveMarkers(draft, number, heir)
  deletePast(draft, number, draft.pastVersion(number)!)
}

function isAsSeen(draft: NamespaceDraft, { number, isReplaced }: SeenPast): boolean {
  const past = draft.pastVersion(number)
  return past?.isReplaced === isReplaced && isListed(past)
}
