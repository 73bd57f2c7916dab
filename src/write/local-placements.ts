import type { CID } from 'multiformats/cid'
import type { AbortOptions } from '../base/index.js'
import type { Lease } from '../store/index.js'

/** Identifies a transaction. The number is only unique within its cluster. */
export interface TransactionName {
  readonly transactionId: number
  readonly clusterId: string
}

/** Keeps the contents that the state places on this node. It takes over the chunks of a write from its lease. */
export interface LocalPlacements {
  /**
   * Resolves when a put may open a transaction. Before that, it could be mistaken for one of an
   * earlier process.
   */
  ready(options?: AbortOptions): Promise<void>
  /**
   * Records that contents of a put are placed here. After that, the put's lease is not needed any more.
   *
   * @param lease covers all chunks of the contents; undefined if they share chunks that it doesn't
   * @param index position of the commit in the log
   * @param options.isComplete whether all of their chunks are stored here and durable
   */
  place(
    cids: readonly CID[],
    lease: Lease | undefined,
    index: number,
    options?: { isComplete?: boolean },
  ): Promise<void>
  /** Like {@link place} for complete contents, but together with others within a moment. */
  placeSoon(cids: readonly CID[], lease: Lease, index: number): void
  /**
   * Releases the lease of a write that has ended, as soon as what the write has committed is kept without it.
   *
   * @param transaction is closed first. Needed unless it is closed, and all that it committed here was passed to `place` or `placeSoon`
   */
  release(lease: Lease, transaction?: TransactionName): void
}
