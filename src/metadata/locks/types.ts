/**
 * Advisory locks of files, as `flock` and `fcntl` set them. Each node has a session, which it renews. When the
 * session ends, its locks are free, and the transactions that belong to it are closed: what the node has written under
 * these locks can't be committed any more.
 */
import type { DirectoryId } from '../namespace/index.js'

/** The two kinds don't affect each other, as on Linux. */
export type LockKind = 'flock' | 'range'

/** A file by its place. A lock stays there if the file is moved. */
export interface LockedFile {
  kind: LockKind
  directoryId: DirectoryId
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
