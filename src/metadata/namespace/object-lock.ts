/**
 * S3 Object Lock, which prevents an object version from being deleted before a retention date or
 * while it is under a legal hold. The lock is stored in the object's S3 details. Pure.
 */

import { DAY_MS, type DpsError } from '../../base/index.js'
import type { NamespaceEntry } from '../../wire/state/types.js'
import { stateError } from '../state-machine/index.js'
import { S3_LOCK_ATTRIBUTE } from './bucket-names.js'
import { decodeLock } from './codec.js'
import type { NamespaceTree } from './records.js'
import type { DirectoryId } from './types.js'

/** The retention modes of S3 Object Lock. */
export const LOCK_MODES = ['GOVERNANCE', 'COMPLIANCE'] as const

export interface ObjectLock {
  /**
   * The retention mode, or '' if no retention date is set. Nobody can remove or shorten a
   * `COMPLIANCE` lock.
   */
  mode: (typeof LOCK_MODES)[number] | ''
  /** The end of the retention period, according to the cluster clock. */
  untilMs: number
  /** True if a legal hold is set. The version cannot be deleted until the hold is released. */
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

/**
 * Checks whether Object Lock currently protects an entry from deletion, through either retention or
 * a legal hold.
 */
export function isLockedEntry(entry: NamespaceEntry, nowMs: number): boolean {
  const { untilMs, hasHold } = lockOf(entry)
  return hasHold || untilMs > nowMs
}

/**
 * Checks that a change to an object's lock does not weaken its active retention.
 * @param mayShorten allows a `GOVERNANCE` lock to be removed or changed
 * @throws PERMISSION_DENIED if the retention period would be shortened or its mode changed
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

/** Returns the PERMISSION_DENIED error for a locked object, with the same wording as AWS S3. */
export function lockedObject(): DpsError {
  return stateError('lockedObject')
}

/** Checks whether a directory is a bucket with Object Lock enabled. */
export function hasObjectLock(tree: Pick<NamespaceTree, 'directory'>, id: DirectoryId): boolean {
  return tree.directory(id)?.attributes.user?.has(S3_LOCK_ATTRIBUTE) === true
}

/**
 * Checks whether an entry is a bucket with Object Lock enabled. A command cannot list a bucket's
 * past versions, so it must assume that the bucket has a locked version even if it appears empty.
 */
export function isLockedBucket(
  tree: Pick<NamespaceTree, 'directory'>,
  entry: NamespaceEntry | undefined,
): boolean {
  return entry?.kind === 'directory' && hasObjectLock(tree, entry.directoryId)
}

/**
 * Returns the PERMISSION_DENIED error for an attempt to rename, replace or remove a bucket with
 * Object Lock.
 */
export function lockedBucket(name: string): DpsError {
  return stateError('lockedBucket', name)
}
