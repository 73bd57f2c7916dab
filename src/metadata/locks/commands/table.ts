/** The table of file lock commands. */
import { endLockSessions, openLockSession, renewLockSession } from './sessions.js'
import { reviewLocks, setLock } from './set-lock.js'

export const LOCK_COMMANDS = [
  openLockSession,
  renewLockSession,
  endLockSessions,
  setLock,
  reviewLocks,
] as const
