/** The `restore` command, which reverts paths to an earlier state. No file data is copied. Pure. */

import * as wire from '../../../wire/state/messages.js'
import type {
  EntryChange,
  NamespaceEntry,
  PastVersion,
  Place,
  RestoreItem,
} from '../../../wire/state/types.js'
import { stateError } from '../../machine/index.js'
import { namesInPath } from '../bucket-names.js'
import { unsetAttributes } from '../inheritance.js'
import { isLockedEntry, lockedObject } from '../object-lock.js'
import { type Author, ROOT_DIRECTORY } from '../types.js'
import { isKeptVersion, versioningIn } from '../versioning.js'
import {
  checkExpected,
  checkNames,
  isAttached,
  isDirectoryError,
  notFound,
  pathOf,
  spotAt,
} from '../walk.js'
import { namespaceCommand } from './define.js'
import type { NamespaceDraft } from './draft.js'
import { makeDirectories } from './implicit-directories.js'
import { applyItems } from './items.js'
import {
  checkAuthor,
  checkMoveTo,
  disposeEntry,
  holdFolder,
  requiredRetentionUntilMs,
  withIdentity,
} from './past.js'

export const restore = namespaceCommand({
  type: 'restore',
  tag: 59,
  request: wire.Restore,
  result: wire.PutResult,
  audit: null,
  apply: (draft, { items, by }) => {
    checkAuthor(by)
    draft.isRestoring = true
    return applyItems(draft, items, (item) => restoreItem(draft, item, by))
  },
})

/**
 * Restores one past version to its original location or to `item.place`. If the item names no past
 * version, this undoes an addition by removing the entry at `item.place`.
 * @throws NOT_FOUND if the version is no longer available
 */
export function restoreItem(draft: NamespaceDraft, item: RestoreItem, by: Author): EntryChange {
  if (item.past === undefined) return removeAdded(draft, item, by)
  const past = draft.pastVersion(item.past)
  if (past === undefined || past.isHistoryOnly) {
    throw stateError('versionGone')
  }
  const place = item.place ?? placeOf(draft, past)
  checkNames(draft, place)
  if (item.place !== undefined || place.directoryId !== past.directoryId) {
    const above = { directoryId: place.directoryId, names: place.names.slice(0, -1) }
    makeDirectories(draft, above, unsetAttributes('directory', draft.nowNs))
  }
  const spot = spotAt(draft, place)
  const isElsewhere = spot.directoryId !== past.directoryId || spot.name !== past.name
  if (isElsewhere && isLockedEntry(past.entry, draft.confirmedMs)) throw lockedObject()
  // A version kept by the bucket already has its own version id, so it cannot hide another version.
  const versioning = versioningIn(draft.directory(spot.directoryId))
  if (isElsewhere || !isKeptVersion(versioning, past)) checkMoveTo(draft, spot)
  checkExpected(draft, place, spot.entry, item.expected)
  const isReplaced = spot.entry !== undefined
  if (isReplaced && past.entry.kind === 'directory') {
    const path = pathOf(draft, place)
    throw stateError('restoreOverEntry', path)
  }
  if (spot.entry?.kind === 'directory') throw isDirectoryError(draft, place)
  const { windows } = draft
  const promised = {
    windowMs: Math.max(past.windowMs ?? 0, windows.ownMs(past.directoryId)),
    heldUntilMs: Math.max(
      past.heldUntilMs ?? 0,
      windows.heldUntilMs(past.directoryId, draft.nowMs),
    ),
  }
  const owedMs = isElsewhere ? requiredRetentionUntilMs(draft, promised, spot.directoryId) : 0
  if (past.entry.kind === 'file') draft.referAgain(past.entry)
  // When restoring into a folder with a shorter undo window, the past version must be kept as well.
  if (owedMs === 0 || past.entry.kind === 'directory') draft.takePastVersion(item.past)
  else if (past.entry.kind === 'file') draft.referAsPast(draft.referCopy(past.entry))
  draft.setEntry(spot.directoryId, spot.name, entryOf(draft, past, spot.entry))
  if (past.entry.kind === 'directory') {
    draft.reattach(past.entry.directoryId, { parentId: spot.directoryId, name: spot.name })
    holdFolder(draft, past.entry.directoryId, owedMs)
  }
  disposeEntry(draft, spot, { by, isReplaced, isUndone: true })
  draft.noteMoveInto(spot.directoryId)
  const names = namesInPath(pathOf(draft, place))
  return { version: draft.version, replaced: isReplaced, names }
}

/**
 * Returns the default restore location: the version's original directory, or its original path if
 * that directory no longer exists.
 */
function placeOf(draft: NamespaceDraft, { directoryId, name, path }: PastVersion): Place {
  if (isAttached(draft, directoryId)) return { directoryId, names: [name] }
  if (path !== '') return { directoryId: ROOT_DIRECTORY, names: namesInPath(path) }
  throw stateError('parentRemoved', name)
}

/**
 * Builds the entry for a restored version. The entry keeps its origin, so that `undo --since` can
 * find it again and it still shows its original author. It also gets its old id back, unless a file
 * with that id still exists.
 */
function entryOf(
  draft: NamespaceDraft,
  past: PastVersion,
  replaced: NamespaceEntry | undefined,
): NamespaceEntry {
  const { entry } = past
  if (entry.kind === 'directory') return entry
  const identity = draft.isInUse(entry.id, past)
    ? draft.identityFor(entry.kind, replaced)
    : { id: entry.id, hasMoved: true }
  return { ...withIdentity(entry, identity), ctimeNs: draft.nowNs, version: draft.version }
}

function removeAdded(draft: NamespaceDraft, item: RestoreItem, by: Author): EntryChange {
  const { place, expected } = item
  if (place === undefined) throw stateError('noPath')
  const spot = spotAt(draft, place)
  if (spot.entry === undefined) throw notFound(draft, place)
  checkExpected(draft, place, spot.entry, expected)
  draft.setEntry(spot.directoryId, spot.name, undefined)
  disposeEntry(draft, spot, { by, isReplaced: false, isUndone: true })
  return { version: 0, replaced: true }
}
