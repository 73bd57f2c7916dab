/** The `restore` command, which reverts paths to an earlier state. No file data is copied. Pure. */

import * as wire from '../../../wire/state/messages.js'
import type {
  EntryChange,
  NamespaceEntry,
  PastVersion,
  Place,
  RestoreItem,
} from '../../../wire/state/types.js'
import { isPublicPolicy } from '../../contents/index.js'
import { stateError } from '../../state-machine/index.js'
import { namesInPath } from '../bucket-names.js'
import { publicMarkOf, withoutPublicMark } from '../codec.js'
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
  type Spot,
  spotAt,
} from '../walk.js'
import { namespaceCommand } from './define.js'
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
import type { NamespaceTransaction } from './transaction.js'

export const restore = namespaceCommand({
  type: 'restore',
  tag: 59,
  request: wire.Restore,
  result: wire.PutResult,
  version: 3,
  leastVersion: () => 2,
  audit: null,
  apply: (tx, { items, by }) => {
    checkAuthor(by)
    tx.isRestoring = true
    return applyItems(tx, items, (item) => restoreItem(tx, item, by))
  },
})

/**
 * Restores one past version to its original location or to `item.place`. If the item names no past
 * version, this undoes an addition by removing the entry at `item.place`.
 * @throws NOT_FOUND if the version is no longer available
 */
export function restoreItem(tx: NamespaceTransaction, item: RestoreItem, by: Author): EntryChange {
  if (item.past === undefined) return removeAdded(tx, item, by)
  const past = tx.pastVersion(item.past)
  if (past === undefined || past.isHistoryOnly) {
    throw stateError('versionGone')
  }
  const place = item.place ?? placeOf(tx, past)
  checkNames(tx, place)
  if (item.place !== undefined || place.directoryId !== past.directoryId) {
    const above = { directoryId: place.directoryId, names: place.names.slice(0, -1) }
    makeDirectories(tx, above, unsetAttributes('directory', tx.nowNs))
  }
  const spot = spotAt(tx, place)
  const isElsewhere = spot.directoryId !== past.directoryId || spot.name !== past.name
  if (isElsewhere && isLockedEntry(past.entry, tx.confirmedMs)) throw lockedObject()
  // A version kept by the bucket already has its own version id, so it cannot hide another version.
  const versioning = versioningIn(tx.directory(spot.directoryId))
  if (isElsewhere || !isKeptVersion(versioning, past)) checkMoveTo(tx, spot)
  checkExpected(tx, place, spot.entry, item.expected)
  const isReplaced = spot.entry !== undefined
  if (isReplaced && past.entry.kind === 'directory') {
    const path = pathOf(tx, place)
    throw stateError('restoreOverEntry', path)
  }
  if (spot.entry?.kind === 'directory') throw isDirectoryError(tx, place)
  const { windows } = tx
  const promised = {
    windowMs: Math.max(past.windowMs ?? 0, windows.ownMs(past.directoryId)),
    heldUntilMs: Math.max(past.heldUntilMs ?? 0, windows.heldUntilMs(past.directoryId, tx.nowMs)),
  }
  const owedMs = isElsewhere ? requiredRetentionUntilMs(tx, promised, spot.directoryId) : 0
  if (past.entry.kind === 'file') tx.referAgain(past.entry)
  // When restoring into a folder with a shorter undo window, the past version must be kept as well.
  if (owedMs === 0 || past.entry.kind === 'directory') tx.takePastVersion(item.past)
  else if (past.entry.kind === 'file') tx.referAsPast(tx.referCopy(past.entry))
  const entry = entryOf(tx, past, spot.entry)
  const wasPublic = entry.kind === 'file' && isPublicPolicy(tx.ledger.view, entry.policy)
  const admitted = tx.commandVersion >= 3 ? withoutPublicAccess(tx, entry, spot, wasPublic) : entry
  tx.setEntry(spot.directoryId, spot.name, admitted)
  if (past.entry.kind === 'directory') {
    tx.reattach(past.entry.directoryId, { parentId: spot.directoryId, name: spot.name })
    holdFolder(tx, past.entry.directoryId, owedMs)
    if (isElsewhere && tx.commandVersion >= 2) tx.noteRestored(past, spot)
  }
  disposeEntry(tx, spot, { by, isReplaced, isUndone: true })
  tx.noteMoveInto(spot.directoryId)
  const names = namesInPath(pathOf(tx, place))
  return { version: tx.version, replaced: isReplaced, names }
}

/**
 * Returns a restored entry without the public policy or `public-read` ACL that it once had. It keeps
 * what the entry that it replaces has too, because that path has never stopped being public.
 *
 * @param mayStayPublic false for a version that was private, which inherits no public policy even then
 */
export function withoutPublicAccess(
  tx: NamespaceTransaction,
  restored: NamespaceEntry,
  target: Spot,
  mayStayPublic: boolean,
): NamespaceEntry {
  const { entry: replaced } = target
  const kept = tx.policies.keptPrivate(tx.policies.restored(restored, replaced), target)
  const mayInherit = mayStayPublic && replaced?.kind === 'file'
  const entry = mayInherit ? kept : tx.policies.keptUnpublished(kept, target)
  if (entry.kind !== 'file' || entry.details === undefined) return entry
  const current = replaced?.kind === 'file' ? replaced.details : undefined
  const isStillPublic = current && publicMarkOf(current) === publicMarkOf(entry.details)
  return isStillPublic ? entry : { ...entry, details: withoutPublicMark(entry.details) }
}

/**
 * Returns the default restore location: the version's original directory, or its original path if
 * that directory no longer exists.
 */
function placeOf(tx: NamespaceTransaction, { directoryId, name, path }: PastVersion): Place {
  if (isAttached(tx, directoryId)) return { directoryId, names: [name] }
  if (path !== '') return { directoryId: ROOT_DIRECTORY, names: namesInPath(path) }
  throw stateError('parentRemoved', name)
}

/**
 * Builds the entry for a restored version. The entry keeps its origin, so that `undo --since` can
 * find it again and it still shows its original author. It also gets its old id back, unless a file
 * with that id still exists.
 */
function entryOf(
  tx: NamespaceTransaction,
  past: PastVersion,
  replaced: NamespaceEntry | undefined,
): NamespaceEntry {
  const { entry } = past
  if (entry.kind === 'directory') return entry
  const identity = tx.isInUse(entry.id, past)
    ? tx.identityFor(entry.kind, replaced)
    : { id: entry.id, hasMoved: true }
  return { ...withIdentity(entry, identity), ctimeNs: tx.nowNs, version: tx.version }
}

function removeAdded(tx: NamespaceTransaction, item: RestoreItem, by: Author): EntryChange {
  const { place, expected } = item
  if (place === undefined) throw stateError('noPath')
  const spot = spotAt(tx, place)
  if (spot.entry === undefined) throw notFound(tx, place)
  checkExpected(tx, place, spot.entry, expected)
  tx.setEntry(spot.directoryId, spot.name, undefined)
  disposeEntry(tx, spot, { by, isReplaced: false, isUndone: true })
  return { version: 0, replaced: true }
}
