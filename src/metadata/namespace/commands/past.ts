/** Turns replaced and removed entries into past versions, or drops them. Pure. */
import { DpsError } from '../../../base/index.js'
import { pastPolicy } from '../../contents/index.js'
import type { Span } from '../../history/retention.js'
import { S3_LOCK_ATTRIBUTE } from '../bucket-names.js'
import { AUTHOR_BYTES_MAX, TARGET_BYTES_MAX } from '../limits.js'
import { isLockedEntry, lockedObject } from '../object-lock.js'
import type { Author, FileEntry, NamespaceEntry, Origin, PastVersion } from '../types.js'
import type { NamespaceDraft } from './draft.js'
import { pathOf, type Spot } from './walk.js'

/** @throws INVALID_ARGUMENT */
export function checkAuthor(by: Author): void {
  if (by === undefined || (by !== '' && Buffer.byteLength(by) <= AUTHOR_BYTES_MAX)) return
  throw new DpsError('INVALID_ARGUMENT', 'a change needs the peer id of the node that makes it')
}

export function originOf({ version, nowMs }: NamespaceDraft, by: string): Origin {
  return { by, index: version, timeMs: nowMs }
}

export interface Ending {
  by: Author
  isReplaced: boolean
  isUndone?: boolean
  /** @default the log index of the command */
  change?: number
}

/**
 * Ends an entry that is no longer in its directory. With an author it becomes a past version, unless the cluster
 * keeps none.
 */
export function endEntry(
  draft: NamespaceDraft,
  { directoryId, name, entry }: Spot,
  { by, isReplaced, isUndone = false, change = draft.version }: Ending,
): void {
  if (entry === undefined) return
  if (isLockedBucket(draft, entry)) throw lockedObject()
  // A locked history needs the content, whatever else is set.
  const isKept =
    (by !== undefined && draft.undoWindowMs > 0) || isLockedEntry(entry, draft.confirmedMs)
  if (!isKept && draft.retention.lockMs === 0) {
    releaseEntry(draft, entry)
    return
  }
  if (entry.kind === 'directory') draft.setAside(entry.directoryId)
  const path = pathOf(draft, { directoryId, names: [name] })
  draft.addPastVersion({
    entry: withoutExpiry(entry.kind === 'file' ? draft.referAsPast(entry) : entry),
    directoryId,
    name,
    // A longer path is not needed to restore the entry while its directory exists.
    path: Buffer.byteLength(path) > TARGET_BYTES_MAX ? '' : path,
    isReplaced,
    isUndone,
    change,
    untilIndex: draft.version,
    endedAtMs: draft.nowMs,
    endedBy: by ?? '',
  })
}

/** Whether this is a bucket whose objects may be locked. It can be removed only when it is empty. */
export function isLockedBucket(draft: NamespaceDraft, entry: NamespaceEntry): boolean {
  if (entry.kind !== 'directory') return false
  const { attributes, entries = 0 } = draft.directory(entry.directoryId) ?? {}
  return entries > 0 && attributes?.user?.has(S3_LOCK_ATTRIBUTE) === true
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
export function spanOf({ entry, untilIndex }: PastVersion): Span {
  return { from: entry.kind === 'file' ? (entry.origin?.index ?? 0) : 0, until: untilIndex }
}

/** The same for a current entry. */
export function spanOfEntry({ origin }: FileEntry): Span {
  return { from: origin?.index ?? 0, until: Number.POSITIVE_INFINITY }
}

/** Releases the content of a past version. */
export function releasePast(draft: NamespaceDraft, entry: NamespaceEntry): void {
  releaseEntry(draft, entry.kind === 'file' ? withPastPolicy(entry) : entry)
}

function withPastPolicy(file: FileEntry): FileEntry {
  return { ...file, policy: pastPolicy(file.policy ?? '') }
}
