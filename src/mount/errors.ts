/** Translates the node's errors into errno values for programs. */
import { type ErrorCode, toDpsError } from '../base/index.js'
import type { ErrnoName } from './protocol/numbers.js'

const ERRNO_OF: Record<ErrorCode, ErrnoName> = {
  CANCELLED: 'EINTR',
  INVALID_ARGUMENT: 'EINVAL',
  DEADLINE_EXCEEDED: 'EIO',
  NOT_FOUND: 'ENOENT',
  ALREADY_EXISTS: 'EEXIST',
  PERMISSION_DENIED: 'EACCES',
  RESOURCE_EXHAUSTED: 'ENOSPC',
  // For example, the node has restarted and no longer recognizes a file handle.
  FAILED_PRECONDITION: 'EIO',
  ABORTED: 'EIO',
  UNIMPLEMENTED: 'EOPNOTSUPP',
  INTERNAL: 'EIO',
  UNAVAILABLE: 'EIO',
  DATA_LOSS: 'EIO',
  UNAUTHENTICATED: 'EACCES',
}

/** Thrown to fail a FUSE operation with a specific errno. */
export class ErrnoError {
  readonly error: ErrnoName

  constructor(error: ErrnoName) {
    this.error = error
  }
}

/** Returns the errno that a program should see for a thrown value. */
export function errnoOf(thrown: unknown): ErrnoName {
  if (thrown instanceof ErrnoError) return thrown.error
  const { code, reason } = toDpsError(thrown)
  return code === 'FAILED_PRECONDITION' && reason === 'IS_BUCKET' ? 'EPERM' : ERRNO_OF[code]
}
