/**
 * The delete markers of S3. A marker is the end of a past version that nothing has replaced. Further markers are stacked
 * on it, in the same record. Pure.
 */

import { DpsError } from '../../../base/index.js'
import * as wire from '../../../wire/state/messages.js'
import type { DeleteMarker, PastVersion } from '../../../wire/state/types.js'
import { LATER_MARKERS_MAX } from '../limits.js'
import { isOnlyMarker } from '../versioning.js'
import { checkNames, pathOf, spotAt } from '../walk.js'
import { namespaceCommand } from './define.js'
import type { NamespaceDraft } from './draft.js'

/** Returns the log index of the newest marker. It is that of the command if a marker was added. */
export const stackMarker = namespaceCommand({
  type: 'stackMarker',
  tag: 167,
  request: wire.StackMarker,
  result: wire.MarkerResult,
  audit: null,
  apply: (draft, { past: number, drop }) => {
    const past = draft.pastVersion(number)
    if (past === undefined || !isListed(past) || past.isReplaced) throw versionsChanged()
    const markers = markersOf(past).filter(({ index }) => index !== drop)
    if (drop === undefined) {
      if (draft.entry(past.directoryId, past.name) !== undefined) throw versionsChanged()
      const isFull = markers.length > LATER_MARKERS_MAX
      if (!isFull) markers.push({ index: draft.version, timeMs: draft.nowMs })
    }
    // Dropping the last marker may bring the object back, which `removeVersion` does.
    if (markers.length === 0) throw versionsChanged()
    draft.changePastVersion(number, withMarkers(past, markers))
    return { newest: markers.at(-1)!.index }
  },
})

/** Returns the log index of the marker. */
export const firstMarker = namespaceCommand({
  type: 'firstMarker',
  tag: 169,
  request: wire.FirstMarker,
  result: wire.MarkerResult,
  audit: null,
  apply: (draft, { place }) => {
    checkNames(draft, place)
    const { directoryId, name, entry } = spotAt(draft, place)
    if (entry !== undefined) throw versionsChanged()
    const { version, nowNs, nowMs } = draft
    const attributes = { mode: 0, uid: 0, gid: 0, mtimeNs: nowNs }
    draft.addPastVersion({
      entry: {
        kind: 'symlink',
        ...draft.identityFor('symlink'),
        target: '',
        attributes,
        ctimeNs: nowNs,
        version,
      },
      directoryId,
      name,
      path: pathOf(draft, place),
      isReplaced: false,
      isUndone: false,
      isHistoryOnly: true,
      change: version,
      untilIndex: version,
      endedAtMs: nowMs,
      endedBy: '',
      endedActor: draft.actor,
    })
    return { newest: version }
  },
})

/** Whether S3 lists this past version or its markers. */
export function isListed(past: PastVersion): boolean {
  return !past.isHistoryOnly || isOnlyMarker(past)
}

export function versionsChanged(): DpsError {
  return new DpsError('ABORTED', 'the versions of this object have changed')
}

/** Moves all markers of a past version, if it has some. They follow those of the target. */
export function moveMarkers(draft: NamespaceDraft, from: number, to?: number): void {
  const ended = draft.pastVersion(from)
  if (ended === undefined || ended.isReplaced) return
  if (isOnlyMarker(ended)) draft.takePastVersion(from)
  else draft.changePastVersion(from, withMarkers(ended, []))
  const target = to === undefined ? undefined : draft.pastVersion(to)
  if (target === undefined) return
  const own = markersOf(target)
  const { endedBy, endedActor, change } = own.length === 0 ? ended : target
  const markers = [...own, ...markersOf(ended)].slice(-1 - LATER_MARKERS_MAX)
  draft.changePastVersion(to!, withMarkers({ ...target, endedBy, endedActor, change }, markers))
}

/** The oldest first. */
function markersOf({
  isReplaced,
  untilIndex,
  endedAtMs,
  laterMarkers = [],
}: PastVersion): DeleteMarker[] {
  return isReplaced ? [] : [{ index: untilIndex, timeMs: endedAtMs }, ...laterMarkers]
}

function withMarkers(
  { laterMarkers: _, ...past }: PastVersion,
  [first, ...later]: readonly DeleteMarker[],
): PastVersion {
  if (first === undefined) return { ...past, isReplaced: true }
  const ended = { ...past, isReplaced: false, untilIndex: first.index, endedAtMs: first.timeMs }
  return later.length === 0 ? ended : { ...ended, laterMarkers: later }
}
