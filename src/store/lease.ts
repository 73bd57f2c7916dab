/**
 * A lease protects chunks from garbage collection while an operation works with them.
 *
 * It covers every chunk stored after the lease was opened (compared by sequence), and every
 * digest that was passed to `protect` (chunks that a put or a fetch found already stored).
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
  /** Chunks with this sequence or a larger one are covered. */
  readonly startSequence: number
  /** Takes effect at once, in memory, so that a running collection respects it. */
  protect(digests: readonly Digest[]): void
  /** Removes digests that the start sequence covers anyway, to save memory. */
  unprotect(digests: readonly Digest[]): void
  /** Whether the lease protects a chunk. @param sequence its `ChunkInfo.sequence` */
  covers(digest: Digest, sequence: number): boolean
  /**
   * Saves the protected digests, so that they stay protected after a crash until the lease
   * expires.
   */
  flush(): Promise<void>
  release(): Promise<void>
  /**
   * Ends the work but keeps the lease until it expires: chunks stored from now on are not
   * covered.
   */
  suspend(): Promise<void>
}
