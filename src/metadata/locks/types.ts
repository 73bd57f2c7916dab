/**
 * Types for advisory file locks, as set by `flock` and `fcntl`.
 *
 * Each node has a lock session that it renews periodically. When the session expires or is closed,
 * its locks are released and its write transactions are closed. This fences the node: data that it
 * wrote under those locks can no longer be committed.
 */

/** A range of bytes in a file. */
export interface LockRange {
  start: number
  /** Exclusive end offset. {@link END_OF_FILE} extends the range to the end of the file. */
  end: number
}

export const END_OF_FILE = Number.MAX_SAFE_INTEGER

/** Identifies the process or open file that owns a lock. */
export interface LockOwner {
  session: number
  /** Identifies the owner within its session. */
  owner: string
}
