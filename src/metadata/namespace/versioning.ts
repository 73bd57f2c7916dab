/** S3 bucket versioning: determines which object versions a bucket keeps. Pure. */

import type { DirectoryRecord, PastVersion } from '../../wire/state/types.js'
import type { Getter } from '../state-machine/index.js'
import { S3_VERSIONS_ATTRIBUTE } from './bucket-names.js'
import { readDirectory } from './records.js'
import type { DirectoryId } from './types.js'

/**
 * A bucket's versioning history: the log indexes at which versioning was alternately enabled and
 * suspended. While it is suspended, versions have no ids of their own, and each one replaces the
 * previous one.
 */
export type Versioning = readonly number[]

/**
 * Returns the log indexes at which a bucket's versioning was enabled and suspended, or undefined if
 * it was never enabled.
 */
export function versioningOf(state: Getter, directoryId: DirectoryId): Versioning | undefined {
  return versioningIn(readDirectory(state, directoryId))
}

/**
 * Parses the versioning history from a bucket's directory record. Returns undefined if versioning
 * was never enabled.
 */
export function versioningIn(bucket: DirectoryRecord | undefined): Versioning | undefined {
  const value = bucket?.attributes.user?.get(S3_VERSIONS_ATTRIBUTE)
  return value === undefined ? undefined : Buffer.from(value).toString().split(',').map(Number)
}

/** Checks whether versioning was enabled for a change at this log index. */
export function isVersioned(versioning: Versioning, index: number): boolean {
  return versioning.filter((each) => each < index).length % 2 === 1
}

/**
 * Checks whether a past version is a placeholder that only holds the delete markers of a key
 * without versions. Its entry is a symlink with an empty target, which is impossible for a real
 * symlink. It has `isHistoryOnly` set, so it does not appear in the trash and cannot be restored.
 */
export function isOnlyMarker({ entry }: Pick<PastVersion, 'entry'>): boolean {
  return entry.kind === 'symlink' && entry.target === ''
}

/**
 * Checks whether bucket versioning keeps this past version until an S3 client deletes it. Other
 * past versions expire over time.
 */
export function isKeptVersion(
  versioning: Versioning | undefined,
  { entry, untilIndex, isHistoryOnly }: PastVersion,
): boolean {
  if (versioning === undefined) return false
  if (isHistoryOnly) return isOnlyMarker({ entry })
  const madeAt = entry.kind === 'file' ? (entry.origin?.index ?? 0) : 0
  return isVersioned(versioning, madeAt) || isVersioned(versioning, untilIndex)
}

/**
 * Returns the log index of the command after which a past version was no longer current. Check
 * permissions against this, because `untilIndex` can move to a later delete marker.
 */
export function endOf(past: Pick<PastVersion, 'untilIndex' | 'currentUntilIndex'>): number {
  return past.currentUntilIndex ?? past.untilIndex
}
