/** The `rename` command, which atomically moves an entry to another name or directory. Pure. */

import { assert, DpsError } from '../../../base/index.js'
import * as wire from '../../../wire/state/messages.js'
import type { EntryChange, NamespaceEntry, Rename } from '../../../wire/state/types.js'
import { isBucketName, isUploadPath } from '../bucket-names.js'
import { isLockedBucket, isLockedEntry, lockedBucket, lockedObject } from '../object-lock.js'
import type { Author, FileEntry, SymlinkEntry } from '../types.js'
import {
  checkExpected,
  checkNames,
  directoryAt,
  isDirectoryError,
  isWithin,
  notDirectory,
  notFound,
  pathOf,
  type Spot,
  spotAt,
  versionOf,
} from '../walk.js'
import { namespaceCommand } from './define.js'
import { checkMayExpire } from './expiry.js'
import { makeExplicit } from './implicit-directories.js'
import {
  checkAuthor,
  checkMoveTo,
  disposeEntry,
  holdFolder,
  requiredRetentionUntilMs,
  withIdentity,
} from './past.js'
import type { NamespaceTransaction } from './transaction.js'

export const rename = namespaceCommand({
  type: 'rename',
  tag: 52,
  request: wire.Rename,
  result: wire.EntryChange,
  version: 2,
  leastVersion: () => 1,
  audit: null,
  apply: applyRename,
})

/**
 * Moves an entry, replacing the destination as POSIX `rename` does: a directory can replace only an
 * empty directory, and a file or symlink cannot replace a directory. From version 2 of this command
 * and of `settleConflict`, replacing a private file in a public folder keeps the path private.
 */
export function applyRename(tx: NamespaceTransaction, command: Rename): EntryChange {
  const { from, expectedFrom, expectedTo, by, change = tx.version } = command
  checkNames(tx, from)
  checkAuthor(by)
  tx.author = { by: by ?? '', change }
  const source = spotAt(tx, from)
  if (source.entry === undefined) throw notFound(tx, from)
  checkExpected(tx, from, source.entry, expectedFrom)
  if (isLockedEntry(source.entry, tx.confirmedMs)) throw lockedObject()
  const { spot: target, place: to } = targetOf(tx, command, source.name)
  checkExpected(tx, to, target.entry, expectedTo)
  const { names } = to
  if (target.directoryId === source.directoryId && target.name === source.name) {
    const version = versionOf(tx, source.entry)
    return { ...directoryOf(source.entry), version, replaced: true, names }
  }
  for (const { entry, name } of [source, target]) {
    if (isLockedBucket(tx, entry)) throw lockedBucket(name)
  }
  checkMoveTo(tx, target)
  if (source.entry.kind === 'directory') {
    // Upload folders have an expiry time, which the moved folder would keep.
    if (tx.isDevice && isUploadPath(pathOf(tx, from))) checkMayExpire(tx)
    if (isWithin(tx, target.directoryId, source.entry.directoryId)) {
      const paths = `${pathOf(tx, from)} to ${pathOf(tx, to)}`
      throw new DpsError('INVALID_ARGUMENT', `a directory can't be moved into itself: ${paths}`)
    }
    if (isBucketName(source.name) !== isBucketName(target.name)) {
      throw new DpsError('INVALID_ARGUMENT', "a folder can't be renamed to a bucket, or vice versa")
    }
    if (target.entry !== undefined) checkEmpty(tx, to, target.entry)
  } else if (target.entry?.kind === 'directory') {
    throw isDirectoryError(tx, to)
  }
  const version = move(tx, source, target, { by, change })
  const replaced = target.entry !== undefined
  return { ...directoryOf(source.entry), version, replaced, names }
}

function targetOf(tx: NamespaceTransaction, { to, into }: Rename, name: string) {
  checkNames(tx, to)
  const inside = { directoryId: to.directoryId, names: [...to.names, name] }
  if (to.names.length === 0 && into) {
    checkNames(tx, inside)
    return { spot: spotAt(tx, inside), place: inside }
  }
  const spot = spotAt(tx, to)
  if (!into || spot.entry?.kind !== 'directory') return { spot, place: to }
  checkNames(tx, inside)
  return { spot: spotAt(tx, inside), place: inside }
}

function checkEmpty(tx: NamespaceTransaction, place: Rename['to'], entry: NamespaceEntry): void {
  if (entry.kind !== 'directory') throw notDirectory(tx, place)
  if (tx.directory(directoryAt(tx, place))?.entries === 0) return
  throw new DpsError('FAILED_PRECONDITION', `${pathOf(tx, place)} is not empty`)
}

function move(
  tx: NamespaceTransaction,
  source: Spot,
  target: Spot,
  { by, change }: { by: Author; change: number },
): number {
  const { entry } = source
  assert(entry !== undefined, 'what is moved exists')
  const { version } = tx
  tx.move = { from: source, to: target }
  const { windows } = tx
  const hasOwnWindow = entry.kind === 'directory' && windows.folders.has(entry.directoryId)
  const isSameWindow = windows.sourceOf(source.directoryId) === windows.sourceOf(target.directoryId)
  if (!isSameWindow && !hasOwnWindow) tx.noteMoveInto(target.directoryId)
  const promised = {
    windowMs: windows.ownMs(source.directoryId),
    heldUntilMs: windows.heldUntilMs(source.directoryId, tx.nowMs),
  }
  const owedMs = hasOwnWindow ? 0 : requiredRetentionUntilMs(tx, promised, target.directoryId)
  if (owedMs > 0 && entry.kind !== 'directory') leaveVersion(tx, source, by)
  // `undo` needs the source directory in order to move the entry back.
  makeExplicit(tx, source.directoryId)
  tx.setEntry(source.directoryId, source.name, undefined)
  const moved =
    entry.kind === 'directory' ? entry : { ...entry, hasMoved: true, version, ctimeNs: tx.nowNs }
  const admitted = tx.commandVersion >= 2 ? tx.policies.keptPrivate(moved, target) : moved
  tx.setEntry(target.directoryId, target.name, admitted)
  if (entry.kind === 'directory') {
    const record = tx.directory(entry.directoryId)
    assert(record !== undefined, `directory ${entry.directoryId} has no record`)
    tx.setDirectory(entry.directoryId, {
      ...record,
      parentId: target.directoryId,
      name: target.name,
      ctimeNs: tx.nowNs,
      version,
    })
    holdFolder(tx, entry.directoryId, owedMs)
  }
  // A directory can replace only an empty directory, so there is nothing to keep.
  if (target.entry?.kind === 'directory') tx.dropDirectory(target.entry.directoryId)
  else disposeEntry(tx, target, { by, isReplaced: true, change })
  return version
}

/**
 * Leaves a past version of a moved file or symlink in its source folder. The version is a copy with
 * its own id, so that it stays in that folder's trash. `undo` skips it and moves the original back.
 */
function leaveVersion(tx: NamespaceTransaction, source: Spot, by: Author): void {
  const entry = source.entry as FileEntry | SymlinkEntry
  const shared = entry.kind === 'file' ? tx.referCopy(entry) : entry
  const copy = withIdentity(shared, tx.identityFor(entry.kind))
  disposeEntry(tx, { ...source, entry: copy }, { by, isReplaced: false, isUndone: true })
}

function directoryOf(entry: NamespaceEntry): { directoryId?: number } {
  return entry.kind === 'directory' ? { directoryId: entry.directoryId } : {}
}
