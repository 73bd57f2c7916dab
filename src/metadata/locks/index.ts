/** The records of file locks, with their commands. */
export { fileLocksKey, LOCK_SESSIONS } from './codec.js'
export { LOCK_SESSION_TTL_MS_MAX } from './commands/sessions.js'
export type { LockAction } from './commands/set-lock.js'
export { LOCK_COMMANDS } from './commands/table.js'
export { abandonedLocks, lockedFiles, lockSessionOf, locksOf } from './reads.js'
export { conflictOf } from './rules.js'
export {
  END_OF_FILE,
  type FileLock,
  type LockedFile,
  type LockKind,
  type LockRange,
} from './types.js'
