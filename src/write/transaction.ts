/**
 * Manages write transactions. A transaction allows a put to commit entries, and its lease protects
 * the stored chunks from garbage collection until then.
 */
import {
  clusterChangedError,
  type MetadataClient,
  transactionOf,
  type View,
} from '../metadata/index.js'
import type { Lease, References } from '../store/index.js'
import type { LocalPlacements, TransactionName } from './local-placements.js'

/**
 * TTL of the local lease, chosen to outlast any put. The transaction in the cluster has a shorter
 * TTL and is renewed while the put runs.
 */
const LEASE_TTL_MS = 24 * 3600 * 1000
/** TTL of a write transaction. If it is not renewed within this time, the leader may close it. */
const TRANSACTION_TTL_MS = 10 * 60 * 1000
/**
 * Maximum age, in milliseconds, at which a pre-opened (spare) transaction may still be used. This
 * leaves time for two renewal attempts before it expires.
 */
const SPARE_MS = 3 * 60 * 1000
/**
 * Maximum number of pre-opened (spare) transactions. A write that takes one needs only a single
 * cluster command.
 */
const SPARE_MAX = 64

export interface TransactionComponents {
  metadata: Pick<MetadataClient, 'execute' | 'read' | 'status'>
  placementSync: Pick<LocalPlacements, 'ready' | 'release'>
  references: Pick<References, 'openLease'>
  peerId: string
}

/** Opens write transactions for this node, using pre-opened spare ones where possible. */
export class WriteTransactions {
  readonly #components: TransactionComponents
  /**
   * Transactions that earlier commits opened in advance for later writes, newest last. The leader
   * closes those that remain unused.
   */
  #spare: (TransactionName & { openedAtMs: number })[] = []
  #opened = 0

  constructor(components: TransactionComponents) {
    this.#components = components
  }

  /**
   * Opens a write transaction and its local lease. This needs a cluster command only if there is no
   * spare transaction.
   */
  async open(
    purpose: typeof PUT_PURPOSE | typeof REWRITE_PURPOSE,
    signal: AbortSignal,
  ): Promise<WriteTransaction> {
    const { placementSync, references } = this.#components
    await placementSync.ready({ signal })
    // The lease can be volatile: after a crash, nothing is freed until this process's transactions
    // are closed and their data is retained.
    const lease = await references.openLease({ ttlMs: LEASE_TTL_MS, purpose, isVolatile: true })
    try {
      const name = (await this.#takeSpare()) ?? (await this.#openNew(signal))
      this.#opened++
      return new WriteTransaction(this.#components, name, lease)
    } catch (error) {
      // If the cluster did open the transaction, it will expire on its own, because nothing renews
      // it.
      await lease.release()
      throw error
    }
  }

  /**
   * The value for `PutCommand.nextTtlMs`, which makes a commit open a spare transaction. Undefined
   * if another spare would not be useful, for example after a process's first write.
   */
  get nextTtlMs(): number | undefined {
    return this.#opened > 1 && this.#spare.length < SPARE_MAX ? TRANSACTION_TTL_MS : undefined
  }

  /**
   * Registers a spare transaction that a commit has opened.
   * @param openedAtMs the local wall-clock time just before the command that opened it was sent
   */
  addSpare(name: TransactionName, openedAtMs: number): void {
    this.#spare.push({ ...name, openedAtMs })
  }

  /**
   * Discards all pre-opened (spare) transactions. Call it after a failed commit, because if its
   * transaction was closed, the spares may have been closed too.
   */
  forgetSpare(): void {
    this.#spare = []
  }

  async #takeSpare(): Promise<TransactionName | undefined> {
    const { metadata } = this.#components
    const { clusterId, leader } = metadata.status()
    // Without a quorum, a write should fail before it sends any data.
    if (leader === undefined) return undefined
    const view = await metadata.read({ stale: true })
    // Use the wall clock, because the monotonic clock stops while the machine sleeps.
    const nowMs = Date.now()
    this.#spare = this.#spare.filter(
      (spare) => spare.clusterId === clusterId && Math.abs(nowMs - spare.openedAtMs) < SPARE_MS,
    )
    for (let spare = this.#spare.pop(); spare !== undefined; spare = this.#spare.pop()) {
      const { transactionId } = spare
      const isClosed = view.appliedIndex >= transactionId && !transactionOf(view, transactionId)
      if (!isClosed) return { transactionId, clusterId }
    }
    return undefined
  }

  async #openNew(signal: AbortSignal): Promise<TransactionName> {
    const { metadata, peerId: holder } = this.#components
    const command = { type: 'openTransaction' as const, holder, ttlMs: TRANSACTION_TTL_MS }
    const { clusterId } = metadata.status()
    const { transactionId } = await metadata.execute(command, { signal, clusterId })
    return { transactionId, clusterId }
  }
}

/**
 * An open write transaction and its local lease. It renews itself periodically until `end` or
 * `abandon` is called.
 */
export class WriteTransaction {
  readonly name: TransactionName
  readonly lease: Lease
  readonly #components: TransactionComponents
  readonly #timer: NodeJS.Timeout
  #over = false

  constructor(components: TransactionComponents, name: TransactionName, lease: Lease) {
    const { transactionId, clusterId } = name
    this.#components = components
    this.name = name
    this.lease = lease
    const renew = { type: 'renewTransaction' as const, transactionId, ttlMs: TRANSACTION_TTL_MS }
    // This is not a `PacedWorker`, because a slow renewal must not delay the next one.
    this.#timer = setInterval(() => {
      // If the renewal fails, the commit will fail too and report the reason.
      components.metadata.execute(renew, { clusterId }).catch(() => {})
    }, TRANSACTION_TTL_MS / 3)
    this.#timer.unref()
  }

  /** True once `end` or `abandon` has been called. */
  get isOver(): boolean {
    return this.#over
  }

  /**
   * Stops renewing the transaction and releases its lease. Call it after a command has closed the
   * transaction.
   */
  end(): void {
    this.#end(undefined)
  }

  /**
   * Closes the transaction and then releases its lease. Use it when it is unknown what was
   * committed. Has no effect after `end`.
   */
  abandon(): void {
    this.#end(this.name)
  }

  #end(open: TransactionName | undefined): void {
    if (this.#over) return
    this.#over = true
    clearInterval(this.#timer)
    this.#components.placementSync.release(this.lease, open)
  }
}

/**
 * Checks that a transaction belongs to the cluster in which a put was planned, if that is known.
 * @throws ABORTED otherwise
 */
export function checkCluster({ clusterId }: TransactionName, planned: string | undefined): void {
  if (planned !== undefined && planned !== clusterId) throw clusterChangedError()
}

/**
 * Returns the name of the lease that other members hold for a transaction's chunks:
 * `<clusterId>/<transactionId>`. Leases that can be released earlier have the suffix `#<number>`.
 */
export function leaseNameOf({ clusterId, transactionId }: TransactionName): string {
  return `${clusterId}/${transactionId}`
}

/**
 * Checks whether the transaction behind a lease name (see {@link leaseNameOf}) has been closed.
 * Returns false for names in any other format.
 *
 * @param view must be linearizable, because a stale view may not contain the transaction yet
 */
export function isTransactionClosed(view: View, clusterId: string, lease: string): boolean {
  const [, cluster, transaction] = /^(.+)\/(\d+)(?:#\d+)?$/.exec(lease) ?? []
  if (transaction === undefined) return false
  return cluster !== clusterId || transactionOf(view, Number(transaction)) === undefined
}

/** The purpose label of leases held by puts. */
export const PUT_PURPOSE = 'put'
/** The purpose label of leases held by background rewrites. `gc` prints it. */
export const REWRITE_PURPOSE = 'rewrite in the background'
