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
  /**
   * Ends a put that failed or whose outcome is unknown. Closes its transaction, keeps what it may have
   * committed, then releases its lease.
   */
  abandon(transaction: TransactionName | undefined, lease: Lease): void
}
