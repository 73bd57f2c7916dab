/** Turns replaced and removed entries into past versions, or drops them. Pure. */

import { DpsError, UPLOADS_FOLDER } from '../../../base/index.js'
import type { NamespaceEntry, Origin, PastVersion } from '../../../wire/state/types.js'
import { pastPolicy } from '../../contents/index.js'
import type { Span } from '../../seals/index.js'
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
import type { NamespaceDraft } from './draft.js'

/** @throws INVALID_ARGUMENT */
export function checkAuthor(by: Author): void {
  if (by === undefined || (by !== '' && Buffer.byteLength(by) <= AUTHOR_BYTES_MAX)) return
  throw new DpsError('INVALID_ARGUMENT', 'a change needs the peer id of the node that makes it')
}

export function originOf({ version, nowMs, actor }: NamespaceDraft, by: string): Origin {
  return { by, index: version, timeMs: nowMs, ...(actor && { actor }) }
}

export interface Ending {
  by: Author
  isReplaced: boolean
  isUndone?: boolean
  /** @default the log index of the command */
  change?: number
  /** True for a bucket of which the caller knows that it has no versions, and so no locked ones. */
  isEmptyBucket?: boolean
}

/**
 * Ends an entry that is no longer in its directory. With an author it becomes a past version, unless its folder
 * keeps none.
 */
export function endEntry(draft: NamespaceDraft, spot: Spot, ending: Ending): void {
  const { directoryId, name, entry } = spot
  if (entry === undefined) return
  if (isLockedBucket(draft, entry) && !ending.isEmptyBucket) throw lockedBucket(name)
  const { windows } = draft
  // A removed folder is one past version, so it gets the longest window of all that is in it.
  const sources =
    entry.kind === 'directory'
      ? windows.sourcesBelow(entry.directoryId)
      : [windows.sourceOf(directoryId)]
  const windowMs = Math.max(...sources.map((id) => windows.windowMs(id)))
  const hasAuthor = ending.by !== undefined
  // A locked history needs the content, whatever else is set.
  const isLocked = isLockedEntry(entry, draft.confirmedMs) || draft.retention.lockMs > 0
  const inside = entry.kind === 'directory' ? draft.directory(entry.directoryId)?.hold : undefined
  const heldUntilMs = Math.max(windows.heldUntilMs(directoryId, draft.nowMs), inside?.latestMs ?? 0)
  const isHeld = heldUntilMs > draft.nowMs
  if ((hasAuthor && (windowMs > 0 || isHeld)) || isLocked) {
    const isOwn = sources.some((id) => id !== ROOT_DIRECTORY)
    addPast(draft, spot, ending, { ...(isOwn && { windowMs }), ...(isHeld && { heldUntilMs }) })
    return
  }
  const untilIndex = hasAuthor ? Math.max(...sources.map((id) => draft.movedInAt(id))) : 0
  deleteEntry(draft, spot, ending, untilIndex)
}

/**
 * Deletes an entry that is no longer in its directory. Its content stays for the states that were sealed with it before
 * the log index `untilIndex`.
 */
export function deleteEntry(
  draft: NamespaceDraft,
  spot: Spot,
  ending: Ending,
  untilIndex: number,
): void {
  const entry = spot.entry!
  draft.noteIrreversible(ending.by)
  const isSealed = untilIndex > 0 && draft.isSealed(spanOf({ entry, untilIndex }))
  if (isSealed) addPast(draft, spot, ending, { untilIndex, isHistoryOnly: true })
  else releaseEntry(draft, entry)
}

/** Deletes a past version. Its content stays for the sealed states that contain it. */
export function deletePast(draft: NamespaceDraft, number: number, past: PastVersion): void {
  const versioning = versioningIn(draft.directory(past.directoryId))
  // A version that a bucket keeps is also in the states that were sealed after it was replaced.
  const isOfBucket = past.entry.kind === 'file' && isKeptVersion(versioning, past)
  const ended = isOfBucket ? { ...past, untilIndex: draft.version } : past
  if (draft.isSealed(spanOf(ended))) {
    noteLoss(draft, past)
    draft.keepForHistory(number, ended)
  } else dropPast(draft, number, past)
}

/** Drops a past version and releases its content, also if sealed states contain it. */
export function dropPast(draft: NamespaceDraft, number: number, past: PastVersion): void {
  const { entry } = past
  noteLoss(draft, past)
  draft.takePastVersion(number)
  releaseEntry(draft, entry.kind === 'file' ? withPastPolicy(entry) : entry)
}

/** Without its past version, the change that ended an entry can't be undone any more. */
function noteLoss(draft: NamespaceDraft, past: PastVersion): void {
  if (!past.isUndone && !past.isHistoryOnly) draft.noteIrreversible(past.endedBy, past.untilIndex)
}

function addPast(
  draft: NamespaceDraft,
  spot: Spot,
  { by, isReplaced, isUndone = false, change = draft.version }: Ending,
  more: Partial<Pick<PastVersion, 'untilIndex' | 'windowMs' | 'heldUntilMs' | 'isHistoryOnly'>>,
): void {
  const { directoryId, name } = spot
  const entry = spot.entry!
  if (entry.kind === 'directory') draft.setAside(entry.directoryId)
  const path = pathOf(draft, { directoryId, names: [name] })
  const heir = draft.entry(directoryId, name)
  const heirId = isReplaced && heir !== undefined ? idOf(heir) : idOf(entry)
  draft.addPastVersion({
    entry: withoutExpiry(entry.kind === 'file' ? draft.referAsPast(entry) : entry),
    directoryId,
    name,
    // A longer path is not needed to restore the entry while its directory exists.
    path: Buffer.byteLength(path) > TARGET_BYTES_MAX ? '' : path,
    isReplaced,
    ...(heirId !== idOf(entry) && { heirId }),
    isUndone,
    change,
    untilIndex: draft.version,
    endedAtMs: draft.nowMs,
    ...(draft.isTimeEstimated && { isDateEstimated: true }),
    endedBy: by ?? '',
    endedActor: draft.actor,
    ...more,
  })
}

/** What the place from which an entry comes has promised for it. */
export interface Promised {
  /** The window of a folder. 0 for that of the cluster. */
  windowMs: number
  heldUntilMs: number
}

/** The time until which an entry must be kept although it goes into this folder. 0 if the folder keeps it as long. */
export function owedUntilMs(draft: NamespaceDraft, promised: Promised, to: DirectoryId): number {
  const { windows, nowMs } = draft
  const byWindowMs = promised.windowMs > windows.windowMs(to) ? nowMs + promised.windowMs : 0
  const untilMs = Math.max(byWindowMs, promised.heldUntilMs)
  return untilMs > Math.max(nowMs, windows.heldUntilMs(to, nowMs)) ? untilMs : 0
}

/**
 * Call it when a folder has got a new place. Nothing in it expires before `untilMs`. The folders above learn of its
 * holds, because each of them can be removed as one past version.
 */
export function holdFolder(draft: NamespaceDraft, id: DirectoryId, untilMs: number): void {
  const moved = draft.directory(id)!
  const latestMs = Math.max(untilMs, moved.hold?.latestMs ?? 0)
  if (latestMs <= draft.nowMs) return
  const hold = { untilMs: Math.max(untilMs, moved.hold?.untilMs ?? 0), latestMs }
  draft.setDirectory(id, { ...moved, hold })
  // Ends at the root at the latest, which is its own parent.
  for (let at = moved.parentId; ; ) {
    const above = draft.directory(at)
    if (above === undefined || (above.hold?.latestMs ?? 0) >= latestMs) return
    draft.setDirectory(at, { ...above, hold: { untilMs: above.hold?.untilMs ?? 0, latestMs } })
    at = above.parentId
  }
}

/**
 * Checks the place to which an entry is moved. A moved file keeps its origin, which is its version id in a bucket. So it
 * could hide a locked version with the same id. The parts of uploads are removed without past versions.
 *
 * @throws PERMISSION_DENIED
 */
export function checkMoveTo(draft: NamespaceDraft, { directoryId, name }: Spot): void {
  const path = pathOf(draft, { directoryId, names: [name] })
  if (isUploadPath(path)) {
    throw new DpsError('PERMISSION_DENIED', `/${UPLOADS_FOLDER} is only for uploads of S3`)
  }
  if (!hasObjectLock(draft, directoryId)) return
  throw new DpsError('PERMISSION_DENIED', `${path} is in a bucket with object lock`, {
    hint: 'copy the file there instead',
  })
}

export function withIdentity<E extends EntryIdentity>(
  { hasMoved: _, ...entry }: E,
  identity: EntryIdentity,
): E {
  return { ...entry, ...identity } as E
}

export function withoutExpiry({ expiresAtMs: _, ...entry }: NamespaceEntry): NamespaceEntry {
  return entry as NamespaceEntry
}

/** Releases the content of an entry that nothing refers to any longer. A directory is pruned later. */
function releaseEntry(draft: NamespaceDraft, entry: NamespaceEntry): void {
  if (entry.kind === 'file') draft.unrefer(entry)
  if (entry.kind !== 'directory') return
  if (draft.directory(entry.directoryId)?.entries === 0) draft.dropDirectory(entry.directoryId)
  else draft.detach(entry.directoryId)
}

/**
 * The log indexes between which an entry had its content. The version of the entry is not enough, because it also
 * changes with the attributes and the path, while the content stays.
 */
export function spanOf({ entry, untilIndex }: Pick<PastVersion, 'entry' | 'untilIndex'>): Span {
  return { from: entry.kind === 'file' ? (entry.origin?.index ?? 0) : 0, until: untilIndex }
}

/** The same for a current entry. */
export function spanOfEntry({ origin }: FileEntry): Span {
  return { from: origin?.index ?? 0, until: Number.POSITIVE_INFINITY }
}

function withPastPolicy(file: FileEntry): FileEntry {
  return { ...file, policy: pastPolicy(file.policy) }
}
