import type { CID } from 'multiformats/cid'
import type { AbortOptions } from '../base/index.js'
import type { Lease } from '../store/index.js'

/**
 * Identifies a write transaction. The cluster id is included because transaction ids are unique
 * only within a cluster.
 */
export interface TransactionName {
  readonly transactionId: number
  readonly clusterId: string
}

/**
 * Protects the objects that are placed on this node from garbage collection. Once a write is
 * committed, this replaces the protection of the write's lease.
 */
export interface LocalPlacements {
  /**
   * Resolves once a put may open a transaction. A transaction opened earlier could be mistaken for
   * a leftover from a previous process.
   */
  ready(options?: AbortOptions): Promise<void>
  /**
   * Records that the objects of a put are placed on this node. Afterwards, they no longer need the
   * put's lease.
   *
   * @param lease the lease that covers all of the objects' chunks, or undefined if they share
   *   chunks that it doesn't cover
   * @param index the log index of the commit
   * @param options.isComplete whether all of their chunks are stored durably on this node
   */
  place(
    cids: readonly CID[],
    lease: Lease | undefined,
    index: number,
    options?: { isComplete?: boolean },
  ): Promise<void>
  /**
   * Schedules a {@link place} call for complete objects. It runs shortly afterwards, batched with
   * others.
   */
  placeSoon(cids: readonly CID[], lease: Lease, index: number): void
  /**
   * Releases the lease of a finished write, as soon as everything that the write committed is
   * retained without it.
   *
   * @param transaction the transaction to close first. It may be omitted only if it is already
   *   closed and everything it committed on this node was passed to `place` or `placeSoon`
   */
  release(lease: Lease, transaction?: TransactionName): void
}
