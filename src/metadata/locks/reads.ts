/** Reads file locks and lock sessions from the replicated state. */

import type { AbortOptions } from '../../base/index.js'
import type { FileLocks, LockedFile, LockSession } from '../../wire/state/types.js'
import type { Getter, View } from '../state-machine/index.js'
import {
  FILE_LOCKS,
  fileLocksKey,
  LOCK_SESSIONS,
  LOCKS_RANGE,
  lockedFileOf,
  lockSessionKey,
} from './codec.js'
import { NO_LOCKS } from './rules.js'

/** Maximum number of files with abandoned locks that one command cleans up. */
const ABANDONED_MAX = 512

/** Returns the held and waiting locks on a file, including those of closed sessions. */
export function locksOf(state: Getter, file: LockedFile): FileLocks {
  return state.get(fileLocksKey(file))?.record(FILE_LOCKS) ?? NO_LOCKS
}

/**
 * Returns a lock session, or undefined if it is closed. Does not check whether the session has
 * expired.
 */
export function lockSessionOf(state: Getter, session: number): LockSession | undefined {
  return state.get(lockSessionKey(session))?.record(LOCK_SESSIONS)
}

/**
 * Yields every file that has locks, together with its locks. Locks of closed sessions are included.
 */
export async function* lockedFiles(
  view: View,
  options: AbortOptions = {},
): AsyncGenerator<LockedFile & FileLocks> {
  for await (const rows of view.range(LOCKS_RANGE, options)) {
    for (const [key, value] of rows) yield { ...lockedFileOf(key), ...FILE_LOCKS.decode(value) }
  }
}

/**
 * Returns up to `ABANDONED_MAX` files whose locks all belong to closed sessions. The caller must
 * clean up these records, because nothing else does.
 */
export async function abandonedLocks(
  view: View,
  options: AbortOptions = {},
): Promise<LockedFile[]> {
  const files: LockedFile[] = []
  for await (const rows of view.range(LOCKS_RANGE, options)) {
    for (const [key, value] of rows) {
      const { held, waiting } = FILE_LOCKS.decode(value)
      const isAlive = [...held, ...waiting].some(({ session }) => lockSessionOf(view, session))
      if (!isAlive) files.push(lockedFileOf(key))
      if (files.length === ABANDONED_MAX) return files
    }
  }
  return files
}
