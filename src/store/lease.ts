/**
 * A lease protects chunks from garbage collection while an operation is using them.
 *
 * It covers every digest passed to `protect`, which the store's `put` and `has` call. Only the
 * digests of chunks that were already stored are persisted. So after a restart, a lease covers
 * every chunk that was stored while it was open, as determined by sequence number. A lease also
 * switches to that rule once it has many new chunks.
 */
import type { Digest } from '../content/index.js'

/**
 * Protects the chunks of a running operation from garbage collection until the lease is released or
 * expires.
 */
export interface Lease {
  readonly id: string
  /** The kind of operation, such as `get` or `upload`. */
  readonly purpose: string
  /**
   * The CID, path or transaction that the operation works on, so that a later operation can find
   * the lease. May be empty.
   */
  readonly subject: string
  /** Expiry time, in milliseconds since the epoch. Each use of the lease extends it. */
  readonly expiresAt: number
  /**
   * True if the operation was interrupted and left the lease in place so that it can be resumed.
   */
  readonly isSuspended: boolean
  /** True if the operation can complete without the lease. */
  readonly isOptional: boolean
  /** The store's next sequence number at the time the lease was opened. */
  readonly startSequence: number
  /**
   * Protects chunks from garbage collection. It takes effect immediately in memory, so that a
   * running collection respects it.
   */
  protect(digests: readonly Digest[]): void
  /**
   * Marks digests as belonging to newly stored chunks. They remain protected but are not persisted,
   * because after a restart the lease covers them by sequence number.
   */
  markNew(digests: readonly Digest[]): void
  /**
   * Checks whether the lease protects a chunk.
   *
   * @param sequence the chunk's `ChunkInfo.sequence`
   */
  covers(digest: Digest, sequence: number): boolean
  /**
   * Persists the protected digests, so that they remain protected after a crash until the lease
   * expires.
   */
  flush(): Promise<void>
  /**
   * Opens a child lease that can be released earlier than this one. The child is released together
   * with this lease, and doesn't survive a restart.
   */
  part(): Lease
  release(): Promise<void>
  /**
   * Suspends the lease when its operation is interrupted. It protects its existing chunks until it
   * expires, but doesn't cover chunks stored from now on.
   */
  suspend(): Promise<void>
}
