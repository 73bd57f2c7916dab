/** Turns replaced and removed entries into past versions, or deletes them. Pure. */

import { DpsError } from '../../../base/index.js'
import type { NamespaceEntry, Origin, PastVersion } from '../../../wire/state/types.js'
import { pastPolicy } from '../../contents/index.js'
import type { Span } from '../../seals/index.js'
import { stateError } from '../../state-machine/index.js'
import { isUploadPath } from '../bucket-names.js'
import { AUTHOR_BYTES_MAX, TARGET_BYTES_MAX } from '../limits.js'
import { hasObjectLock, isLockedBucket, isLockedEntry, lockedBucket } from '../object-lock.js'
import { idOf } from '../records.js'
import {
  type Author,
  type DirectoryId,
  type EntryIdentity,
  type FileEntry,
  ROOT_DIRECTORY,
} from '../types.js'
import { isKeptVersion, versioningIn } from '../versioning.js'
import { pathOf, type Spot } from '../walk.js'
import type { NamespaceTransaction } from './transaction.js'

/**
 * Validates the author of a change. Undefined is allowed.
 * @throws INVALID_ARGUMENT if the author is empty or too long
 */
export function checkAuthor(by: Author): void {
  if (by === undefined || (by !== '' && Buffer.byteLength(by) <= AUTHOR_BYTES_MAX)) return
  throw new DpsError('INVALID_ARGUMENT', "a change requires its author's peer id")
}

/**
 * Returns the origin record for a file version that this command creates: its author, log index and
 * time.
 */
export function originOf({ version, nowMs, actor }: NamespaceTransaction, by: string): Origin {
  return { by, index: version, timeMs: nowMs, ...(actor && { actor }) }
}

export interface Ending {
  by: Author
  isReplaced: boolean
  isUndone?: boolean
  /**
   * The change number under which `undo` groups this replacement or removal.
   * @default the log index of the command
   */
  change?: number
  /**
   * True if the entry is a bucket that the caller knows to have no object versions, and therefore
   * no locked ones.
   */
  isEmptyBucket?: boolean
}

/**
 * Disposes of an entry that has been replaced or removed from its directory. If the change has an
 * author, the entry becomes a past version, unless its folder keeps no past versions. Locked
 * entries always become past versions.
 */
export function disposeEntry(tx: NamespaceTransaction, spot: Spot, ending: Ending): void {
  const { directoryId, name, entry } = spot
  if (entry === undefined) return
  if (isLockedBucket(tx, entry) && !ending.isEmptyBucket) throw lockedBucket(name)
  const { windows } = tx
  // A removed folder becomes a single past version, so it gets the longest undo window of anything
  // inside it.
  const sources =
    entry.kind === 'directory'
      ? windows.sourcesBelow(entry.directoryId)
      : [windows.sourceOf(directoryId)]
  const windowMs = Math.max(...sources.map((id) => windows.windowMs(id)))
  const hasAuthor = ending.by !== undefined
  // A locked history needs the content regardless of all other settings.
  const isLocked = isLockedEntry(entry, tx.confirmedMs) || tx.retention.lockMs > 0
  const inside = entry.kind === 'directory' ? tx.directory(entry.directoryId)?.hold : undefined
  const heldUntilMs = Math.max(windows.heldUntilMs(directoryId, tx.nowMs), inside?.latestMs ?? 0)
  const isHeld = heldUntilMs > tx.nowMs
  if ((hasAuthor && (windowMs > 0 || isHeld)) || isLocked) {
    const isOwn = sources.some((id) => id !== ROOT_DIRECTORY)
    addPast(tx, spot, ending, { ...(isOwn && { windowMs }), ...(isHeld && { heldUntilMs }) })
    return
  }
  const untilIndex = hasAuthor ? Math.max(...sources.map((id) => tx.movedInAt(id))) : 0
  deleteEntry(tx, spot, ending, untilIndex)
}

/**
 * Deletes an entry that has been removed from its directory, bypassing the trash. Its content is
 * kept if a state that was sealed before the log index `untilIndex` contains the entry.
 */
export function deleteEntry(
  tx: NamespaceTransaction,
  spot: Spot,
  ending: Ending,
  untilIndex: number,
): void {
  const entry = spot.entry!
  tx.noteIrreversible(ending.by)
  const isSealed = untilIndex > 0 && tx.isSealed(spanOf({ entry, untilIndex }))
  if (isSealed) addPast(tx, spot, ending, { untilIndex, isHistoryOnly: true })
  else releaseEntry(tx, entry)
}

/** Deletes a past version. Its content is kept for any sealed states that contain it. */
export function deletePast(tx: NamespaceTransaction, number: number, past: PastVersion): void {
  const versioning = versioningIn(tx.directory(past.directoryId))
  // A version kept by a versioned bucket is also part of the states that were sealed after it was
  // replaced.
  const isOfBucket = past.entry.kind === 'file' && isKeptVersion(versioning, past)
  const ended = isOfBucket ? { ...past, untilIndex: tx.version } : past
  if (tx.isSealed(spanOf(ended))) {
    noteLoss(tx, past)
    tx.keepForHistory(number, ended)
  } else dropPast(tx, number, past)
}

/**
 * Permanently deletes a past version and releases its content, even if sealed states contain it.
 */
export function dropPast(tx: NamespaceTransaction, number: number, past: PastVersion): void {
  const { entry } = past
  noteLoss(tx, past)
  tx.takePastVersion(number)
  releaseEntry(tx, entry.kind === 'file' ? withPastPolicy(entry) : entry)
}

/**
 * Marks the change that created a past version as irreversible, because it cannot be undone once
 * the version is gone.
 */
function noteLoss(tx: NamespaceTransaction, past: PastVersion): void {
  if (!past.isUndone && !past.isHistoryOnly) tx.noteIrreversible(past.endedBy, past.untilIndex)
}

function addPast(
  tx: NamespaceTransaction,
  spot: Spot,
  { by, isReplaced, isUndone = false, change = tx.version }: Ending,
  more: Partial<Pick<PastVersion, 'untilIndex' | 'windowMs' | 'heldUntilMs' | 'isHistoryOnly'>>,
): void {
  const { directoryId, name } = spot
  const entry = spot.entry!
  if (entry.kind === 'directory') tx.setAside(entry.directoryId)
  const path = pathOf(tx, { directoryId, names: [name] })
  const heir = tx.entry(directoryId, name)
  const heirId = isReplaced && heir !== undefined ? idOf(heir) : idOf(entry)
  tx.addPastVersion({
    entry: withoutExpiry(entry.kind === 'file' ? tx.referAsPast(entry) : entry),
    directoryId,
    name,
    // An overlong path can be omitted, because it isn't needed to restore the entry as long as its
    // directory exists.
    path: Buffer.byteLength(path) > TARGET_BYTES_MAX ? '' : path,
    isReplaced,
    ...(heirId !== idOf(entry) && { heirId }),
    isUndone,
    change,
    untilIndex: tx.version,
    endedAtMs: tx.nowMs,
    ...(tx.isTimeEstimated && { isDateEstimated: true }),
    endedBy: by ?? '',
    endedActor: tx.actor,
    ...more,
  })
}

/** The retention guarantees that an entry had at its previous location. */
export interface RetentionGuarantee {
  /** The undo window set on the folder or an ancestor, or 0 if the cluster-wide window applied. */
  windowMs: number
  heldUntilMs: number
}

/**
 * Returns the time until which an entry must be retained after moving into the folder `to`, to
 * honor the guarantees of its previous location. Returns 0 if the destination retains it at least
 * as long anyway.
 */
export function requiredRetentionUntilMs(
  tx: NamespaceTransaction,
  promised: RetentionGuarantee,
  to: DirectoryId,
): number {
  const { windows, nowMs } = tx
  const byWindowMs = promised.windowMs > windows.windowMs(to) ? nowMs + promised.windowMs : 0
  const untilMs = Math.max(byWindowMs, promised.heldUntilMs)
  return untilMs > Math.max(nowMs, windows.heldUntilMs(to, nowMs)) ? untilMs : 0
}

/**
 * Places a retention hold on a moved or restored folder, so that no past version in it expires
 * before `untilMs`. The hold is also recorded on its ancestors, because each of them could be
 * removed as a single past version.
 */
export function holdFolder(tx: NamespaceTransaction, id: DirectoryId, untilMs: number): void {
  const moved = tx.directory(id)!
  const latestMs = Math.max(untilMs, moved.hold?.latestMs ?? 0)
  if (latestMs <= tx.nowMs) return
  const hold = { untilMs: Math.max(untilMs, moved.hold?.untilMs ?? 0), latestMs }
  tx.setDirectory(id, { ...moved, hold })
  // The loop stops at the root at the latest, because the root is its own parent.
  for (let at = moved.parentId; ; ) {
    const above = tx.directory(at)
    if (above === undefined || (above.hold?.latestMs ?? 0) >= latestMs) return
    tx.setDirectory(at, { ...above, hold: { untilMs: above.hold?.untilMs ?? 0, latestMs } })
    at = above.parentId
  }
}

/**
 * Checks that an entry may be moved to this location. Two destinations are forbidden:
 *
 * - A bucket with Object Lock. A moved file keeps its origin, which serves as its S3 version id, so
 *   it could hide a locked version with the same id.
 * - The uploads folder, because upload parts are deleted without leaving past versions.
 *
 * @throws PERMISSION_DENIED if the destination is forbidden
 */
export function checkMoveTo(tx: NamespaceTransaction, { directoryId, name }: Spot): void {
  const path = pathOf(tx, { directoryId, names: [name] })
  if (isUploadPath(path)) {
    throw stateError('moveIntoUploads')
  }
  if (!hasObjectLock(tx, directoryId)) return
  throw stateError('moveIntoLockedBucket', path)
}

/**
 * Returns a copy of the entry with its `id` and `hasMoved` fields replaced by those of `identity`.
 */
export function withIdentity<E extends EntryIdentity>(
  { hasMoved: _, ...entry }: E,
  identity: EntryIdentity,
): E {
  return { ...entry, ...identity } as E
}

/** Returns a copy of the entry without its expiry time. */
export function withoutExpiry({ expiresAtMs: _, ...entry }: NamespaceEntry): NamespaceEntry {
  return entry as NamespaceEntry
}

/**
 * Releases the content of an entry that is no longer referenced. A non-empty directory is queued
 * for pruning.
 */
function releaseEntry(tx: NamespaceTransaction, entry: NamespaceEntry): void {
  if (entry.kind === 'file') tx.unrefer(entry)
  if (entry.kind !== 'directory') return
  if (tx.directory(entry.directoryId)?.entries === 0) tx.dropDirectory(entry.directoryId)
  else tx.detach(entry.directoryId)
}

/**
 * Returns the range of log indexes during which a past version had its content. The range starts at
 * the file's origin, not at its version, because the version also changes with the attributes and
 * the path.
 */
export function spanOf({ entry, untilIndex }: Pick<PastVersion, 'entry' | 'untilIndex'>): Span {
  return { from: entry.kind === 'file' ? (entry.origin?.index ?? 0) : 0, until: untilIndex }
}

/**
 * Returns the range of log indexes during which a current file has had its content. The range has
 * no upper bound. See {@link spanOf}.
 */
export function spanOfEntry({ origin }: FileEntry): Span {
  return { from: origin?.index ?? 0, until: Number.POSITIVE_INFINITY }
}

function withPastPolicy(file: FileEntry): FileEntry {
  return { ...file, policy: pastPolicy(file.policy) }
}
