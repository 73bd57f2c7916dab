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

export interface TransactionComponents {
  metadata: Pick<MetadataClient, 'execute' | 'status'>
  placementSync: Pick<LocalPlacements, 'ready' | 'abandon'>
  references: Pick<References, 'openLease'>
  peerId: string
}

export class WriteTransaction {
  readonly name: TransactionName
  readonly lease: Lease
  readonly #components: TransactionComponents
  readonly #timer: NodeJS.Timeout
  #over = false

  static async open(
    components: TransactionComponents,
    purpose: typeof PUT_PURPOSE | typeof REWRITE_PURPOSE,
    signal: AbortSignal,
  ): Promise<WriteTransaction> {
    const { metadata, placementSync, references, peerId } = components
    await placementSync.ready({ signal })
    const lease = await references.openLease({ ttlMs: LEASE_TTL_MS, purpose })
    try {
      const command = {
        type: 'openTransaction' as const,
        holder: peerId,
        ttlMs: TRANSACTION_TTL_MS,
      }
      const { clusterId } = metadata.status()
      const { transactionId } = await metadata.execute(command, { signal, clusterId })
      return new WriteTransaction(components, { transactionId, clusterId }, lease)
    } catch (error) {
      // If the cluster has opened the transaction after all, it expires by itself, because nothing
      // uses it.
      placementSync.abandon(undefined, lease)
      throw error
    }
  }

  private constructor(components: TransactionComponents, name: TransactionName, lease: Lease) {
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

  /** Ends the transaction after a command has closed it. Everything that it committed is kept by now. */
  async end(): Promise<void> {
    this.#over = true
    clearInterval(this.#timer)
    await this.lease.release()
  }

  /** Ends the transaction when it is not known what it committed. Has no effect after `end`. */
  abandon(): void {
    if (this.#over) return
    this.#over = true
    clearInterval(this.#timer)
    this.#components.placementSync.abandon(this.name, this.lease)
  }
}

/** The name of the leases that other members hold for the chunks of this transaction. */
export function leaseNameOf({ clusterId, transactionId }: TransactionName): string {
  return `${clusterId}/${transactionId}`
}

/**
 * Whether the transaction that such a lease belongs to has ended. False for leases with other names.
 *
 * @param view a linearizable view: an older one may not have the transaction yet
 */
export function isEnded(view: View, clusterId: string, lease: string): boolean {
  const [, cluster, transaction] = /^(.+)\/(\d+)$/.exec(lease) ?? []
  if (transaction === undefined) return false
  return cluster !== clusterId || transactionOf(view, Number(transaction)) === undefined
}

/** Purpose of the leases that puts hold. */
export const PUT_PURPOSE = 'put'
/** The same for the writes that the node makes by itself. `gc` prints it. */
export const REWRITE_PURPOSE = 'rewrite in the background'
