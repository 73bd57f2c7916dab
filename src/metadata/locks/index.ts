/** File locks in the replicated state: their records and commands. */
export type { FileLock, LockAction, LockedFile, LockKind } from '../../wire/state/types.js'
export { fileLocksKey, LOCK_SESSIONS } from './codec.js'
export { LOCK_SESSION_TTL_MS_MAX } from './commands/sessions.js'
export { LOCK_COMMANDS } from './commands/table.js'
export { abandonedLocks, lockedFiles, lockSessionOf, locksOf } from './reads.js'
export { conflictOf } from './rules.js'
export {
  END_OF_FILE,
  type LockRange,
} from './types.js'
