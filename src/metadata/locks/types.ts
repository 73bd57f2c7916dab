/**
 * Advisory locks of files, as `flock` and `fcntl` set them. Each node has a session, which it renews. When the
 * session ends, its locks are free, and the transactions that belong to it are closed: what the node has written under
 * these locks can't be committed any more.
 */
import type { NamespaceId } from '../namespace/index.js'

/**
 * The kinds don't affect each other.
 *
 * - `flock`, `range`: as `flock` and `fcntl` set them on Linux
 * - `path`: a lock of WebDAV, which belongs to a name and not to its file
 * - `mapping`: its owner is the only machine that may map the file into memory
 */
export type LockKind = 'flock' | 'range' | 'path' | 'mapping'

export interface LockedFile {
  kind: LockKind
  /** Of the file, so a lock follows it when it is moved or removed. For `path`, that of the folder. */
  id: NamespaceId
  /** For `path`, the name in the folder. A file that has never had an entry has a random name, and the id 0. Otherwise empty. */
  name: string
}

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

export interface FileLock extends LockOwner, LockRange {
  /** Others may have a lock that isn't exclusive too. */
  isExclusive: boolean
}

export interface WaitingLock extends FileLock {
  /** The index of the command that asked for the lock. */
  id: number
}

export interface FileLocks {
  /** Locks of one owner don't overlap. */
  held: readonly FileLock[]
  /** The first one has waited longest. */
  waiting: readonly WaitingLock[]
}

export interface LockSession {
  /** Peer id of the node. */
  holder: string
  expiresAtMs: number
  /** Closed when the session ends. */
  transactions: readonly number[]
  /** What its owners wait for, to find deadlocks. */
  waits: readonly (LockedFile & { owner: string })[]
}
