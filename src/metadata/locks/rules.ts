/** Which locks a file can have at the same time. Pure. */
import type { FileLock, FileLocks, WaitingLock } from '../../wire/state/types.js'
import type { LockOwner, LockRange } from './types.js'

export const NO_LOCKS: FileLocks = { held: [], waiting: [] }

/** Returns a held lock of another owner that overlaps `wanted`, if at least one of the two is exclusive. */
export function conflictOf(held: readonly FileLock[], wanted: FileLock): FileLock | undefined {
  return held.find((lock) => areInConflict(lock, wanted))
}

export function conflictsOf(held: readonly FileLock[], wanted: FileLock): FileLock[] {
  return held.filter((lock) => areInConflict(lock, wanted))
}

function areInConflict(a: FileLock, b: FileLock): boolean {
  return overlaps(a, b) && (a.isExclusive || b.isExclusive) && !isSameOwner(a, b)
}

function overlaps(a: LockRange, b: LockRange): boolean {
  return a.start < b.end && b.start < a.end
}

export function isSameOwner(a: LockOwner, b: LockOwner): boolean {
  return a.session === b.session && a.owner === b.owner
}

/** Removes this range from the locks of its owner. */
export function unlocked(held: readonly FileLock[], gone: LockOwner & LockRange): FileLock[] {
  return held.flatMap((lock) => {
    if (!isSameOwner(lock, gone) || !overlaps(lock, gone)) return [lock]
    const before = lock.start < gone.start ? [{ ...lock, end: gone.start }] : []
    const after = lock.end > gone.end ? [{ ...lock, start: gone.end }] : []
    return [...before, ...after]
  })
}

/** Adds a lock that nothing prevents. It replaces what its owner had in this range. */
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

/** Gives the waiting locks that nothing prevents any more to their owners, the oldest first. */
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
