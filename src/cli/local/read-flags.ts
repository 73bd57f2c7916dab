import { constants } from 'node:fs'

/**
 * Flags for opening a file to compare it. They guard against the file having been replaced by a
 * symlink or a pipe since it was examined. Windows supports neither `O_NOFOLLOW` nor `O_NONBLOCK`.
 */
export const READ_FLAGS =
  constants.O_RDONLY | (constants.O_NOFOLLOW ?? 0) | (constants.O_NONBLOCK ?? 0)
