/**
 * Object Lock of S3: versions of objects that nobody can delete until a certain time, or while they have a legal hold.
 * The lock is a part of the details that S3 keeps about an object. Pure.
 */

import { DAY_MS, DpsError } from '../../base/index.js'
import type { NamespaceEntry } from '../../wire/state/types.js'
import { S3_LOCK_ATTRIBUTE } from './bucket-names.js'
import { decodeLock } from './codec.js'
import type { NamespaceTree } from './records.js'
import type { DirectoryId } from './types.js'

/** The retention modes of S3 Object Lock. */
export const LOCK_MODES = ['GOVERNANCE', 'COMPLIANCE'] as const

export interface ObjectLock {
  /** Nobody can end or shorten a lock with the mode `COMPLIANCE`. Empty: no time is set. */
  mode: (typeof LOCK_MODES)[number] | ''
  /** By the time of the cluster. */
  untilMs: number
  /** True: the version can't be deleted until somebody ends the hold. */
  hasHold: boolean
}

const NONE: ObjectLock = { mode: '', untilMs: 0, hasHold: false }

function lockOf(entry: NamespaceEntry): ObjectLock {
  if (entry.kind !== 'file' || entry.details === undefined) return NONE
  const { lockMode, retainUntilMs, retainDays, legalHold = false } = decodeLock(entry.details)
  const mode = LOCK_MODES.find((each) => each === lockMode) ?? ''
  const untilMs = retainDays > 0 ? (entry.origin?.timeMs ?? 0) + retainDays * DAY_MS : retainUntilMs
  return { mode, untilMs: mode === '' ? 0 : untilMs, hasHold: legalHold }
}

/** Whether nobody may delete the entry now. */
export function isLockedEntry(entry: NamespaceEntry, nowMs: number): boolean {
  const { untilMs, hasHold } = lockOf(entry)
  return hasHold || untilMs > nowMs
}

/**
 * @param mayShorten ends or changes a lock with the mode `GOVERNANCE`
 * @throws PERMISSION_DENIED if the entry would be protected for a shorter time, or in another mode
 */
export function checkLockChange(
  before: NamespaceEntry,
  after: NamespaceEntry,
  { nowMs, mayShorten }: { nowMs: number; mayShorten: boolean },
): void {
  const [old, next] = [lockOf(before), lockOf(after)]
  if (old.untilMs <= nowMs) return
  if (next.untilMs >= old.untilMs && next.mode === old.mode) return
  if (old.mode === 'GOVERNANCE' && mayShorten) return
  throw lockedObject()
}

export function lockedObject(): DpsError {
  return new DpsError('PERMISSION_DENIED', 'Access Denied because object protected by object lock.')
}

/** Whether this is a bucket whose objects can be locked. */
export function hasObjectLock(tree: Pick<NamespaceTree, 'directory'>, id: DirectoryId): boolean {
  return tree.directory(id)?.attributes.user?.has(S3_LOCK_ATTRIBUTE) === true
}

/**
 * Whether this is the entry of a bucket whose objects can be locked. A command can't list the past versions of a bucket,
 * so it must assume that one of them is locked, also if the bucket has no entries.
 */
export function isLockedBucket(
  tree: Pick<NamespaceTree, 'directory'>,
  entry: NamespaceEntry | undefined,
): boolean {
  return entry?.kind === 'directory' && hasObjectLock(tree, entry.directoryId)
}

export function lockedBucket(name: string): DpsError {
  return new DpsError('PERMISSION_DENIED', `${name} is protected by object lock`, {
    hint: "it can't be renamed or replaced; an S3 client can delete it after its last version is deleted",
  })
}
