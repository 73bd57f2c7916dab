/** Reads locks from the state. */

import type { AbortOptions } from '../../base/index.js'
import type { FileLocks, LockedFile, LockSession } from '../../wire/state/types.js'
import type { Getter, View } from '../machine/index.js'
import {
  FILE_LOCKS,
  fileLocksKey,
  LOCK_SESSIONS,
  LOCKS_RANGE,
  lockedFileOf,
  lockSessionKey,
} from './codec.js'
import { NO_LOCKS } from './rules.js'

/** Number of files in one command. */
const ABANDONED_MAX = 512

/** The locks that are held or awaited on a file. Includes those of sessions that have ended. */
export function locksOf(state: Getter, file: LockedFile): FileLocks {
  return state.get(fileLocksKey(file))?.record(FILE_LOCKS) ?? NO_LOCKS
}

export function lockSessionOf(state: Getter, session: number): LockSession | undefined {
  return state.get(lockSessionKey(session))?.record(LOCK_SESSIONS)
}

/** All files with locks. Includes the locks of sessions that have ended. */
export async function* lockedFiles(
  view: View,
  options: AbortOptions = {},
): AsyncGenerator<LockedFile & FileLocks> {
  for await (const rows of view.range(LOCKS_RANGE, options)) {
    for (const [key, value] of rows) yield { ...lockedFileOf(key), ...FILE_LOCKS.decode(value) }
  }
}

/** Some files with locks whose sessions have all ended. Nobody else removes these records. */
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
