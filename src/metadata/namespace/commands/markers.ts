/**
 * Commands for S3 delete markers. Pure.
 *
 * A delete marker has no record of its own. It is represented by a past version that was removed
 * rather than replaced. Additional markers are stacked on top of it in the same record.
 */

import { DpsError } from '../../../base/index.js'
import * as wire from '../../../wire/state/messages.js'
import type { DeleteMarker, PastVersion } from '../../../wire/state/types.js'
import { LATER_MARKERS_MAX } from '../limits.js'
import { endOf, isOnlyMarker } from '../versioning.js'
import { checkNames, pathOf, spotAt } from '../walk.js'
import { namespaceCommand } from './define.js'
import type { NamespaceTransaction } from './transaction.js'

/**
 * Adds a delete marker to a removed object, or drops one of several markers. Returns the log index
 * of the newest marker, which is the command's own index if it added one.
 */
export const stackMarker = namespaceCommand({
  type: 'stackMarker',
  tag: 167,
  request: wire.StackMarker,
  result: wire.MarkerResult,
  version: 2,
  audit: null,
  apply: (tx, { past: number, drop }) => {
    const past = tx.pastVersion(number)
    if (past === undefined || !isListed(past) || past.isReplaced) throw versionsChanged()
    const markers = markersOf(past).filter(({ index }) => index !== drop)
    if (drop === undefined) {
      if (tx.entry(past.directoryId, past.name) !== undefined) throw versionsChanged()
      const isFull = markers.length > LATER_MARKERS_MAX
      if (!isFull) markers.push({ index: tx.version, timeMs: tx.nowMs })
    }
    // Dropping the last marker can restore the object, so that case is left to `removeVersion`.
    if (markers.length === 0) throw versionsChanged()
    setMarkers(tx, number, past, markers)
    return { newest: markers.at(-1)!.index }
  },
})

/** Adds a delete marker to a key that has no versions, and returns the marker's log index. */
export const firstMarker = namespaceCommand({
  type: 'firstMarker',
  tag: 169,
  request: wire.FirstMarker,
  result: wire.MarkerResult,
  audit: null,
  apply: (tx, { place }) => {
    checkNames(tx, place)
    const { directoryId, name, entry } = spotAt(tx, place)
    if (entry !== undefined) throw versionsChanged()
    const { version, nowNs, nowMs } = tx
    const attributes = { mode: 0, uid: 0, gid: 0, mtimeNs: nowNs }
    tx.addPastVersion({
      entry: {
        kind: 'symlink',
        ...tx.identityFor('symlink'),
        target: '',
        attributes,
        ctimeNs: nowNs,
        version,
      },
      directoryId,
      name,
      path: pathOf(tx, place),
      isReplaced: false,
      isUndone: false,
      isHistoryOnly: true,
      change: version,
      untilIndex: version,
      endedAtMs: nowMs,
      endedBy: '',
      endedActor: tx.actor,
    })
    return { newest: version }
  },
})

/** Checks whether a past version or its delete markers appear in S3 version listings. */
export function isListed(past: PastVersion): boolean {
  return !past.isHistoryOnly || isOnlyMarker(past)
}

/**
 * Returns the ABORTED error for an object whose versions were modified concurrently. The caller
 * should read them again and retry.
 */
export function versionsChanged(): DpsError {
  return new DpsError('ABORTED', 'the versions of this object have changed')
}

/**
 * Moves all delete markers from the past version `from` to the end of the marker list of the past
 * version `to`. If `to` is omitted, the markers are discarded.
 */
export function moveMarkers(tx: NamespaceTransaction, from: number, to?: number): void {
  const ended = tx.pastVersion(from)
  if (ended === undefined || ended.isReplaced) return
  if (isOnlyMarker(ended)) tx.takePastVersion(from)
  else setMarkers(tx, from, ended, [])
  const target = to === undefined ? undefined : tx.pastVersion(to)
  if (target === undefined) return
  const own = markersOf(target)
  const { endedBy, endedActor, change } = own.length === 0 ? ended : target
  const markers = [...own, ...markersOf(ended)].slice(-1 - LATER_MARKERS_MAX)
  setMarkers(tx, to!, { ...target, endedBy, endedActor, change }, markers)
}

/** Returns the delete markers of a past version, oldest first. */
function markersOf({
  isReplaced,
  untilIndex,
  endedAtMs,
  laterMarkers = [],
}: PastVersion): DeleteMarker[] {
  return isReplaced ? [] : [{ index: untilIndex, timeMs: endedAtMs }, ...laterMarkers]
}

/**
 * Replaces the delete markers of a past version. The first marker becomes its end, so version 2 of
 * the commands keeps the original end, which decides who may see it.
 */
function setMarkers(
  tx: NamespaceTransaction,
  number: number,
  past: PastVersion,
  markers: readonly DeleteMarker[],
): void {
  const changed = withMarkers(past, markers)
  const keepsEnd = tx.commandVersion >= 2 && changed.untilIndex !== past.untilIndex
  tx.changePastVersion(number, { ...changed, ...(keepsEnd && { currentUntilIndex: endOf(past) }) })
}

function withMarkers(
  { laterMarkers: _, ...past }: PastVersion,
  [first, ...later]: readonly DeleteMarker[],
): PastVersion {
  if (first === undefined) return { ...past, isReplaced: true }
  const ended = { ...past, isReplaced: false, untilIndex: first.index, endedAtMs: first.timeMs }
  return later.length === 0 ? ended : { ...ended, laterMarkers: later }
}
