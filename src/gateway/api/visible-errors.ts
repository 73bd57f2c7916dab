/**
 * Redacts errors for callers with limited rights, removing paths and disk usage figures that they
 * may not see.
 */
import { DpsError, type ErrorCode } from '../../base/index.js'
import { isAnonymous } from '../access/principal.js'
import type { ApiCall } from './api-call.js'

/**
 * Generic error messages for guests of a share link. They replace messages that could mention the
 * shared folder or one of its ancestors.
 */
const FOR_GUESTS: Partial<Record<ErrorCode, string>> = {
  ABORTED: 'the file was changed in the meantime',
  ALREADY_EXISTS: 'a file with this name already exists',
  DATA_LOSS: 'this file can’t be read',
  FAILED_PRECONDITION: 'this action is not possible for this file or folder',
  INTERNAL: 'the drive encountered an internal error',
  INVALID_ARGUMENT: 'this name or request is not valid',
  NOT_FOUND: 'this file or folder was not found',
  PERMISSION_DENIED: 'this link does not allow that action',
  UNAVAILABLE: 'the drive is temporarily unavailable',
}

/**
 * Returns a version of the error that is safe to show to a caller who can't read the whole drive.
 */
export function visibleError(
  error: DpsError,
  { principal, isPublic }: Pick<ApiCall, 'principal' | 'isPublic'>,
): DpsError {
  const { code, reason } = error
  const instead = (message: string, hint?: string) =>
    new DpsError(code, message, { reason, ...(hint && { hint }) })
  // A disk-full error from another node would reveal how many bytes are free.
  if (reason === 'DISK_FULL') return instead('a disk is full', 'ask an admin to free up space')
  if (reason === 'OVERFLOW_AWAY')
    return instead('a disk is full, and space cannot be freed right now', 'try again later')
  const isFull = reason === 'QUOTA_EXCEEDED'
  if (isFull && isPublic) return instead('the bucket is full')
  if (!principal.verbs.has('guest') || isAnonymous(principal)) return error
  if (isFull) return instead('the shared folder is full', 'tell the person who gave you the link')
  const message = FOR_GUESTS[code]
  return message === undefined ? error : instead(message)
}
