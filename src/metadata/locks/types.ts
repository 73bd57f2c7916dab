/**
 * Advisory locks of files, as `flock` and `fcntl` set them. Each node has a session, which it renews. When the
 * session ends, its locks are free, and the transactions that belong to it are closed: what the node has written under
 * these locks can't be committed any more.
 */

/** A range of bytes in a file. */
export interface LockRange {
  start: number
  /** The first byte after the range. {@link END_OF_FILE} for everything up to the end of the file. */
  end: number
}

export const END_OF_FILE = Number.MAX_SAFE_INTEGER

/** Identifies the process or the open file that has a lock. */
export interface LockOwner {
  session: number
  /** Unique within the session. */
  owner: string
}
