/** Rules for granting, merging and splitting byte-range locks. This module is pure. */
import type { FileLock, FileLocks, WaitingLock } from '../../wire/state/types.js'
import type { LockOwner, LockRange } from './types.js'

export const NO_LOCKS: FileLocks = { held: [], waiting: [] }

/**
 * Returns the first held lock that conflicts with `wanted`. Two locks conflict if they overlap,
 * have different owners, and at least one is exclusive.
 */
export function conflictOf(held: readonly FileLock[], wanted: FileLock): FileLock | undefined {
  return held.find((lock) => areInConflict(lock, wanted))
}

/** Returns all held locks that conflict with `wanted`. See {@link conflictOf}. */
export function conflictsOf(held: readonly FileLock[], wanted: FileLock): FileLock[] {
  return held.filter((lock) => areInConflict(lock, wanted))
}

function areInConflict(a: FileLock, b: FileLock): boolean {
  return overlaps(a, b) && (a.isExclusive || b.isExclusive) && !isSameOwner(a, b)
}

function overlaps(a: LockRange, b: LockRange): boolean {
  return a.start < b.end && b.start < a.end
}

/** Checks whether two locks belong to the same owner in the same session. */
export function isSameOwner(a: LockOwner, b: LockOwner): boolean {
  return a.session === b.session && a.owner === b.owner
}

/**
 * Returns the held locks after an owner has unlocked a byte range. Partly covered locks are trimmed
 * or split.
 */
export function unlocked(held: readonly FileLock[], gone: LockOwner & LockRange): FileLock[] {
  return held.flatMap((lock) => {
    if (!isSameOwner(lock, gone) || !overlaps(lock, gone)) return [lock]
    const before = lock.start < gone.start ? [{ ...lock, end: gone.start }] : []
    const after = lock.end > gone.end ? [{ ...lock, start: gone.end }] : []
    return [...before, ...after]
  })
}

/**
 * Returns the held locks after `added` has been granted. The new lock replaces the owner's existing
 * locks in that range and is merged with adjacent locks of the same owner and type. The caller must
 * check for conflicts first.
 */
export function locked(held: readonly FileLock[], added: FileLock): FileLock[] {
  let { start, end } = added
  const others = unlocked(held, added).filter((lock) => {
    const isSame = isSameOwner(lock, added) && lock.isExclusive === added.isExclusive
    if (!isSame || lock.end < start || lock.start > end) return true
    start = Math.min(start, lock.start)
    end = Math.max(end, lock.end)
    return false
  })
  const { session, owner, isExclusive } = added
  return [...others, { session, owner, isExclusive, start, end }]
}

/**
 * Grants the waiting locks that are no longer blocked, oldest first. Returns the resulting locks,
 * with the newly granted ones in `given`.
 */
export function granted({ held, waiting }: FileLocks): FileLocks & { given: WaitingLock[] } {
  let now = held
  const given: WaitingLock[] = []
  const left = waiting.filter((lock) => {
    if (conflictOf(now, lock) !== undefined) return true
    now = locked(now, lock)
    given.push(lock)
    return false
  })
  return { held: now, waiting: left, given }
}
