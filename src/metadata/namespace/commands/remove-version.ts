/** `removeVersion` removes one version or delete marker of an S3 object, in one step. Pure. */
import { DpsError } from '../../../base/index.js'
import { type PackedWriter, packedBriefly, readMessage } from '../../machine/packed.js'
import { isLockedEntry, lockedObject } from '../object-lock.js'
import type { PastVersion, Place } from '../types.js'
import { namespaceCommand } from './define.js'
import type { NamespaceDraft } from './draft.js'
import { flags, flagsOf, readPlace, writePlace } from './fields.js'
import { applyMoveMarker } from './markers.js'
import { checkAuthor, releasePast, spanOf, spanOfEntry } from './past.js'
import { restoreItem } from './restore.js'
import { checkExpected, spotAt } from './walk.js'

/** A past version, or the delete marker with which it ended. */
export interface NamedPast {
  number: number
  isMarker: boolean
}

/**
 * A command can't list the versions of a key, so the caller names the neighbours. If they have changed, it fails with
 * ABORTED or ALREADY_EXISTS.
 */
export interface RemoveVersionCommand {
  type: 'removeVersion'
  place: Place
  /** Set if the latest version is removed: the version of the entry, or 0 if the latest version is a marker. */
  expected?: number
  /** What is removed. Undefined: the latest version, if it is no past version. */
  gone?: NamedPast
  /** The version before it. It becomes the current object, or gets the marker that followed. */
  before?: NamedPast
  by: string
}

export const removeVersion = namespaceCommand<RemoveVersionCommand, Record<never, never>>({
  type: 'removeVersion',
  schemaOf: () => 17,
  encode: ({ place, expected, gone, before, by }) =>
    packedBriefly((into) => {
      into.u8(flags(expected !== undefined, gone !== undefined, before !== undefined))
      writePlace(into, place)
      if (expected !== undefined) into.u64(expected)
      for (const past of [gone, before]) if (past !== undefined) writePast(into, past)
      into.text(by)
    }),
  decode: (bytes) =>
    readMessage('remove version', bytes, (from) => {
      const bits = flagsOf(from, 3)
      const readPast = () => ({ number: from.u64(), isMarker: flagsOf(from, 1) === 1 })
      return {
        type: 'removeVersion',
        place: readPlace(from),
        ...(bits & 1 ? { expected: from.u64() } : {}),
        ...(bits & 2 ? { gone: readPast() } : {}),
        ...(bits & 4 ? { before: readPast() } : {}),
        by: from.text(),
      }
    }),
  encodeResult: () => new Uint8Array(0),
  decodeResult: () => ({}),
  apply: applyRemoveVersion,
})

function writePast(into: PackedWriter, { number, isMarker }: NamedPast): void {
  into.u64(number)
  into.u8(flags(isMarker))
}

function applyRemoveVersion(
  draft: NamespaceDraft,
  { place, expected, gone, before, by }: RemoveVersionCommand,
): Record<never, never> {
  checkAuthor(by)
  const { directoryId, name, entry } = spotAt(draft, place)
  checkExpected(draft, place, entry, expected)
  const isLatest = expected !== undefined
  const earlier = before && pastOf(draft, before)
  // Other callers may have given the earlier version a marker meanwhile.
  const isOwnMarker = gone?.isMarker && gone.number === before?.number
  if (earlier?.isReplaced === false && !before?.isMarker && !isOwnMarker) throw changed()
  const heir = before?.isMarker === false ? before.number : undefined
  if (gone !== undefined) removePast(draft, gone, heir)
  else if (isLatest && entry?.kind === 'file') {
    if (isLockedEntry(entry, draft.nowMs) || draft.isLocked(spanOfEntry(entry)))
      throw lockedObject()
    draft.setEntry(directoryId, name, undefined)
    draft.unrefer(entry)
  }
  if (isLatest && heir !== undefined) restoreItem(draft, { past: heir, expected: 0 }, by)
  return {}
}

function removePast(draft: NamespaceDraft, gone: NamedPast, heir: number | undefined): void {
  const past = pastOf(draft, gone)
  if (gone.isMarker) {
    applyMoveMarker(draft, gone.number)
    return
  }
  if (isLockedEntry(past.entry, draft.nowMs) || draft.isLocked(spanOf(past))) throw lockedObject()
  // The object stays removed, also if this version is gone.
  applyMoveMarker(draft, gone.number, heir)
  draft.takePastVersion(gone.number)
  releasePast(draft, past.entry)
}

/** @throws ABORTED if it is gone */
function pastOf(draft: NamespaceDraft, { number, isMarker }: NamedPast): PastVersion {
  const past = draft.pastVersion(number)
  if (past === undefined || (isMarker && past.isReplaced)) throw changed()
  return past
}

function changed(): DpsError {
  return new DpsError('ABORTED', 'the versions of this object have changed')
}
