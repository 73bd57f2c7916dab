/** A transaction lets a put commit entries, and its lease protects the stored chunks until then. */
import { type MetadataClient, transactionOf, type View } from '../metadata/index.js'
import type { Lease, References } from '../store/index.js'
import type { LocalPlacements, TransactionName } from './local-placements.js'

/**
 * The local lease lasts longer than any put. The one in the cluster is renewed while the put
 * runs.
 */
const LEASE_TTL_MS = 24 * 3600 * 1000
/** After this long without a renewal, the leader may close a transaction. */
const TRANSACTION_TTL_MS = 10 * 60 * 1000
/** A spare transaction is used within this time, so that two renewals can be tried before it expires. */
const SPARE_MS = 3 * 60 * 1000
/** So many writes at the same time need one command each. */
const SPARE_MAX = 64

export interface TransactionComponents {
  metadata: Pick<MetadataClient, 'execute' | 'read' | 'status'>
  placementSync: Pick<LocalPlacements, 'ready' | 'release'>
  references: Pick<References, 'openLease'>
  peerId: string
}

/** Opens the transactions of one node. */
export class WriteTransactions {
  readonly #components: TransactionComponents
  /** Transactions that commits have opened for later writes, the youngest last. The leader closes those that stay unused. */
  #spare: (TransactionName & { openedAtMs: number })[] = []
  #opened = 0

  constructor(components: TransactionComponents) {
    this.#components = components
  }

  /** Needs a command only if there is no spare transaction. */
  async open(
    purpose: typeof PUT_PURPOSE | typeof REWRITE_PURPOSE,
    signal: AbortSignal,
  ): Promise<WriteTransaction> {
    const { placementSync, references } = this.#components
    await placementSync.ready({ signal })
    // After a crash, nothing is freed until the transactions of this process are closed and their contents are kept.
    const lease = await references.openLease({ ttlMs: LEASE_TTL_MS, purpose, isVolatile: true })
    try {
      const name = (await this.#takeSpare()) ?? (await this.#openNew(signal))
      this.#opened++
      return new WriteTransaction(this.#components, name, lease)
    } catch (error) {
      // If the cluster has opened the transaction after all, it expires by itself, because nothing
      // uses it.
      await lease.release()
      throw error
    }
  }

  /** For `PutCommand.nextTtlMs`. Undefined if no further spare transaction is useful, as after the only write of a process. */
  get nextTtlMs(): number | undefined {
    return this.#opened > 1 && this.#spare.length < SPARE_MAX ? TRANSACTION_TTL_MS : undefined
  }

  /** @param openedAtMs the time of this machine before the command was sent that has opened it */
  addSpare(name: TransactionName, openedAtMs: number): void {
    this.#spare.push({ ...name, openedAtMs })
  }

  /** Call it after a failed commit: if its transaction was closed, the spare ones may be closed too. */
  forgetSpare(): void {
    this.#spare = []
  }

  async #takeSpare(): Promise<TransactionName | undefined> {
    const { metadata } = this.#components
    const { clusterId, leader } = metadata.status()
    // Without a quorum, a write fails before its bytes are sent.
    if (leader === undefined) return undefined
    const view = await metadata.read({ stale: true })
    // The date goes on while the machine sleeps, unlike the monotonic clock.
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

/** A transaction as one write sees it. */
export interface TransactionUse
  extends Pick<WriteTransaction, 'name' | 'lease' | 'isOver' | 'end' | 'abandon'> {
  /** True if other writes use it too. Then the write doesn't close it, and `end` and `abandon` have no effect. */
  readonly isShared?: boolean
}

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
    // Not a `PacedWorker`, because a slow renewal must not delay the next one.
    this.#timer = setInterval(() => {
      // If the renewal fails, the commit will fail too and report the reason.
      components.metadata.execute(renew, { clusterId }).catch(() => {})
    }, TRANSACTION_TTL_MS / 3)
    this.#timer.unref()
  }

  get isOver(): boolean {
    return this.#over
  }

  /** Ends the transaction after a command has closed it. */
  end(): void {
    this.#end(undefined)
  }

  /** Ends the transaction when it is not known what it committed. Has no effect after `end`. */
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

/** The name of the leases that other members hold for this transaction's chunks: `<clusterId>/<transactionId>`. Those that may end earlier have `#<number>` behind it. */
export function leaseNameOf({ clusterId, transactionId }: TransactionName): string {
  return `${clusterId}/${transactionId}`
}

/**
 * Whether the transaction that such a lease belongs to has ended. False for leases with other names.
 *
 * @param view a linearizable view: an older one may not have the transaction yet
 */
export function isEnded(view: View, clusterId: string, lease: string): boolean {
  const [, cluster, transaction] = /^(.+)\/(\d+)(?:#\d+)?$/.exec(lease) ?? []
  if (transaction === undefined) return false
  return cluster !== clusterId || transactionOf(view, Number(transaction)) === undefined
}

/** Purpose of the leases that puts hold. */
export const PUT_PURPOSE = 'put'
/** The same for the writes that the node makes by itself. `gc` prints it. */
export const REWRITE_PURPOSE = 'rewrite in the background'
