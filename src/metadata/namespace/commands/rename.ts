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
import type { NamespaceDraft } from './draft.js'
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

export const rename = namespaceCommand({
  type: 'rename',
  tag: 52,
  request: wire.Rename,
  result: wire.EntryChange,
  audit: null,
  apply: applyRename,
})

/**
 * Moves an entry, replacing the destination as POSIX `rename` does: a directory can replace only an
 * empty directory, and a file or symlink cannot replace a directory.
 */
export function applyRename(draft: NamespaceDraft, command: Rename): EntryChange {
  const { from, expectedFrom, expectedTo, by, change = draft.version } = command
  checkNames(draft, from)
  checkAuthor(by)
  draft.author = { by: by ?? '', change }
  const source = spotAt(draft, from)
  if (source.entry === undefined) throw notFound(draft, from)
  checkExpected(draft, from, source.entry, expectedFrom)
  if (isLockedEntry(source.entry, draft.confirmedMs)) throw lockedObject()
  const { spot: target, place: to } = targetOf(draft, command, source.name)
  checkExpected(draft, to, target.entry, expectedTo)
  const { names } = to
  if (target.directoryId === source.directoryId && target.name === source.name) {
    const version = versionOf(draft, source.entry)
    return { ...directoryOf(source.entry), version, replaced: true, names }
  }
  for (const { entry, name } of [source, target]) {
    if (isLockedBucket(draft, entry)) throw lockedBucket(name)
  }
  checkMoveTo(draft, target)
  if (source.entry.kind === 'directory') {
    // Upload folders have an expiry time, which the moved folder would keep.
    if (draft.isDevice && isUploadPath(pathOf(draft, from))) checkMayExpire(draft)
    if (isWithin(draft, target.directoryId, source.entry.directoryId)) {
      const paths = `${pathOf(draft, from)} to ${pathOf(draft, to)}`
      throw new DpsError('INVALID_ARGUMENT', `a directory can't be moved into itself: ${paths}`)
    }
    if (isBucketName(source.name) !== isBucketName(target.name)) {
      throw new DpsError('INVALID_ARGUMENT', "a folder can't be renamed to a bucket, or vice versa")
    }
    if (target.entry !== undefined) checkEmpty(draft, to, target.entry)
  } else if (target.entry?.kind === 'directory') {
    throw isDirectoryError(draft, to)
  }
  const version = move(draft, source, target, { by, change })
  const replaced = target.entry !== undefined
  return { ...directoryOf(source.entry), version, replaced, names }
}

function targetOf(draft: NamespaceDraft, { to, into }: Rename, name: string) {
  checkNames(draft, to)
  const inside = { directoryId: to.directoryId, names: [...to.names, name] }
  if (to.names.length === 0 && into) {
    checkNames(draft, inside)
    return { spot: spotAt(draft, inside), place: inside }
  }
  const spot = spotAt(draft, to)
  if (!into || spot.entry?.kind !== 'directory') return { spot, place: to }
  checkNames(draft, inside)
  return { spot: spotAt(draft, inside), place: inside }
}

function checkEmpty(draft: NamespaceDraft, place: Rename['to'], entry: NamespaceEntry): void {
  if (entry.kind !== 'directory') throw notDirectory(draft, place)
  if (draft.directory(directoryAt(draft, place))?.entries === 0) return
  throw new DpsError('FAILED_PRECONDITION', `${pathOf(draft, place)} is not empty`)
}

function move(
  draft: NamespaceDraft,
  source: Spot,
  target: Spot,
  { by, change }: { by: Author; change: number },
): number {
  const { entry } = source
  assert(entry !== undefined, 'what is moved exists')
  const { version } = draft
  draft.move = { from: source, to: target }
  const { windows } = draft
  const hasOwnWindow = entry.kind === 'directory' && windows.folders.has(entry.directoryId)
  const isSameWindow = windows.sourceOf(source.directoryId) === windows.sourceOf(target.directoryId)
  if (!isSameWindow && !hasOwnWindow) draft.noteMoveInto(target.directoryId)
  const promised = {
    windowMs: windows.ownMs(source.directoryId),
    heldUntilMs: windows.heldUntilMs(source.directoryId, draft.nowMs),
  }
  const owedMs = hasOwnWindow ? 0 : requiredRetentionUntilMs(draft, promised, target.directoryId)
  if (owedMs > 0 && entry.kind !== 'directory') leaveVersion(draft, source, by)
  // `undo` needs the source directory in order to move the entry back.
  makeExplicit(draft, source.directoryId)
  draft.setEntry(source.directoryId, source.name, undefined)
  const moved =
    entry.kind === 'directory' ? entry : { ...entry, hasMoved: true, version, ctimeNs: draft.nowNs }
  draft.setEntry(target.directoryId, target.name, moved)
  if (entry.kind === 'directory') {
    const record = draft.directory(entry.directoryId)
    assert(record !== undefined, `directory ${entry.directoryId} has no record`)
    draft.setDirectory(entry.directoryId, {
      ...record,
      parentId: target.directoryId,
      name: target.name,
      ctimeNs: draft.nowNs,
      version,
    })
    holdFolder(draft, entry.directoryId, owedMs)
  }
  // A directory can replace only an empty directory, so there is nothing to keep.
  if (target.entry?.kind === 'directory') draft.dropDirectory(target.entry.directoryId)
  else disposeEntry(draft, target, { by, isReplaced: true, change })
  return version
}

/**
 * Leaves a past version of a moved file or symlink in its source folder. The version is a copy with
 * its own id, so that it stays in that folder's trash. `undo` skips it and moves the original back.
 */
function leaveVersion(draft: NamespaceDraft, source: Spot, by: Author): void {
  const entry = source.entry as FileEntry | SymlinkEntry
  const shared = entry.kind === 'file' ? draft.referCopy(entry) : entry
  const copy = withIdentity(shared, draft.identityFor(entry.kind))
  disposeEntry(draft, { ...source, entry: copy }, { by, isReplaced: false, isUndone: true })
}

function directoryOf(entry: NamespaceEntry): { directoryId?: number } {
  return entry.kind === 'directory' ? { directoryId: entry.directoryId } : {}
}
