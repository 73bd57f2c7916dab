/**
 * A lease protects chunks from garbage collection while an operation works with them.
 *
 * It covers every digest that was passed to `protect`, which `put` and `has` of the store do. Only the digests of
 * older chunks are saved. So after a restart, it covers all chunks that were stored while it was open (compared by
 * sequence). It does that too once it has many new chunks.
 */
import type { Digest } from '../content/index.js'

/** Protects the chunks of a running operation from garbage collection, until it is released or expires. */
export interface Lease {
  readonly id: string
  /** The kind of operation, like `get` or `upload`. */
  readonly purpose: string
  /**
   * What the operation works on, so that a later one can find the lease: a CID, a path or a transaction. May be empty.
   */
  readonly subject: string
  /** Milliseconds since the epoch. Each use of the lease moves this time forward. */
  readonly expiresAt: number
  /** True when the operation ended early and left the lease behind so that it can be resumed. */
  readonly isSuspended: boolean
  /** True if the operation can do without it. */
  readonly isOptional: boolean
  /** The sequence of the store when the lease was opened. */
  readonly startSequence: number
  /** Takes effect at once, in memory, so that a running collection respects it. */
  protect(digests: readonly Digest[]): void
  /** Call it for digests that were not stored before. They stay protected, but the start sequence can stand for them. */
  unprotect(digests: readonly Digest[]): void
  /** Whether the lease protects a chunk. @param sequence its `ChunkInfo.sequence` */
  covers(digest: Digest, sequence: number): boolean
  /**
   * Saves the protected digests, so that they stay protected after a crash until the lease
   * expires.
   */
  flush(): Promise<void>
  /** Opens a lease that can be released earlier than this one. It ends with this one, and with the process. */
  part(): Lease
  release(): Promise<void>
  /**
   * Ends the work but keeps the lease until it expires: chunks stored from now on are not
   * covered.
   */
  suspend(): Promise<void>
}
