/** Which versions of its objects a bucket of S3 keeps. Pure. */

import type { DirectoryRecord, PastVersion } from '../../wire/state/types.js'
import type { Getter } from '../machine/index.js'
import { S3_VERSIONS_ATTRIBUTE } from './bucket-names.js'
import { readDirectory } from './records.js'
import type { DirectoryId } from './types.js'

/**
 * The log indexes at which a bucket began to keep versions, stopped, began again, and so on. Between them, versions have
 * no ids of their own, and each replaces the one before.
 */
export type Versioning = readonly number[]

/** The log indexes at which a bucket turned versioning on and off. Undefined if it has never kept versions. */
export function versioningOf(state: Getter, directoryId: DirectoryId): Versioning | undefined {
  return versioningIn(readDirectory(state, directoryId))
}

export function versioningIn(bucket: DirectoryRecord | undefined): Versioning | undefined {
  const value = bucket?.attributes.user?.get(S3_VERSIONS_ATTRIBUTE)
  return value === undefined ? undefined : Buffer.from(value).toString().split(',').map(Number)
}

/** Whether a change at this log index has made a version that the bucket keeps. */
export function isVersioned(versioning: Versioning, index: number): boolean {
  return versioning.filter((each) => each < index).length % 2 === 1
}

/**
 * Whether this past version only carries the delete markers of a key that had no version. Its entry is a symlink without a
 * target, which no real one can be. It has `isHistoryOnly`, so that it is not in the trash and can't be restored.
 */
export function isOnlyMarker({ entry }: Pick<PastVersion, 'entry'>): boolean {
  return entry.kind === 'symlink' && entry.target === ''
}

/** Whether only S3 clients may drop this past version. Others are dropped after some time. */
export function isKeptVersion(
  versioning: Versioning | undefined,
  { entry, untilIndex, isHistoryOnly }: PastVersion,
): boolean {
  if (versioning === undefined) return false
  if (isHistoryOnly) return isOnlyMarker({ entry })
  const madeAt = entry.kind === 'file' ? (entry.origin?.index ?? 0) : 0
  return isVersioned(versioning, madeAt) || isVersioned(versioning, untilIndex)
}
