/**
 * The transactions of the intake. A burst of bundles shares one, which saves state rows on every
 * node, and on each holder the flush of a lease. An open transaction prevents its holders from collecting new
 * garbage, so a shared transaction is kept short-lived.
 */
import { raceSignal } from '../base/index.js'
import {
  PUT_PURPOSE,
  type TransactionComponents,
  type WriteTransaction,
  type WriteTransactions,
} from './transaction.js'

/** Idle time, in milliseconds, after which a burst is considered finished. */
const PAUSE_MS = 250
/**
 * Number of consecutive bundles that still get their own transactions, because closing a shared
 * one costs an extra command.
 */
const UNSHARED_BUNDLES = 8
/** Maximum age at which a shared transaction still accepts new bundles. */
const AGE_MS_MAX = 3000
/**
 * Maximum total size, in bytes, of a shared transaction that a tiny bundle joins. Holders delay their
 * write barriers for transactions above 5 MiB.
 */
const TINY_BYTES_MAX = 4 * 1024 * 1024

interface Shared {
  opening: Promise<WriteTransaction>
  /** Set once the transaction is open. */
  transaction?: WriteTransaction
  clusterId: string
  openedMs: number
  bytes: number
  /** Number of bundles that are using the transaction. It is not closed while there are any. */
  bundles: number
}

/** The transaction of one bundle. */
export interface BundleTransaction {
  transaction: WriteTransaction
  /** If true, the bundle must neither close nor end the transaction. */
  isShared: boolean
  /** Whether this bundle is the first to use the transaction. */
  isFirst: boolean
}

/** Provides each bundle with a transaction of its own, or with a shared one during a burst. */
export class IntakeTransactions {
  readonly #transactions: Pick<WriteTransactions, 'open'>
  readonly #metadata: TransactionComponents['metadata']
  readonly #bytesMax: () => number
  /** The transaction that the next bundle may join. */
  #current: Shared | undefined
  /** Number of bundles in the current burst. `#running` counts those that have not finished. */
  #series = 0
  #running = 0
  #pause: NodeJS.Timeout | undefined

  /** @param bytesMax returns the maximum total size of a shared transaction with larger bundles */
  constructor(
    transactions: Pick<WriteTransactions, 'open'>,
    metadata: TransactionComponents['metadata'],
    bytesMax: () => number,
  ) {
    this.#bytesMax = bytesMax
    this.#transactions = transactions
    this.#metadata = metadata
  }

  /**
   * Runs `work` for a bundle of this size. Its own transaction is abandoned afterwards, unless
   * `work` has ended it.
   *
   * @throws UNAVAILABLE if there is no leader; the errors of `work`
   */
  async run(
    { bytes, commands, entries }: { bytes: number; commands: number; entries: number },
    signal: AbortSignal,
    work: (use: BundleTransaction) => Promise<void>,
  ): Promise<void> {
    this.#running++
    try {
      // Several commands can't close their transaction, so they lose nothing by sharing one.
      const isBurst = ++this.#series > UNSHARED_BUNDLES || this.#running > 1 || commands > 1
      // One command for many photos closes its transaction for free, and needs few of them.
      const isBulk = commands === 1 && entries > 1 && bytes > TINY_BYTES_MAX / 2
      if (isBurst && !isBulk && bytes <= this.#limitFor(bytes) / 2)
        return await this.#runShared(bytes, signal, work)
      const transaction = await this.#transactions.open(PUT_PURPOSE, signal)
      await work({ transaction, isShared: false, isFirst: true }).finally(() =>
        transaction.abandon(),
      )
    } finally {
      this.#running--
      this.#pause ??= setTimeout(() => this.#onPause(), PAUSE_MS).unref()
      this.#pause.refresh()
    }
  }

  /** Stops new bundles from joining the shared transaction. It is closed after its last bundle. */
  retire(): void {
    const shared = this.#current
    this.#current = undefined
    if (shared !== undefined) this.#closeIfUnused(shared)
  }

  async #runShared(
    bytes: number,
    signal: AbortSignal,
    work: (use: BundleTransaction) => Promise<void>,
  ): Promise<void> {
    const shared = this.#join(bytes)
    try {
      const transaction = shared.transaction ?? (await raceSignal(shared.opening, signal))
      const isFirst = shared.transaction === undefined
      shared.transaction = transaction
      await work({ transaction, isShared: true, isFirst })
    } catch (error) {
      if (this.#current === shared) this.#current = undefined
      throw error
    } finally {
      shared.bundles--
      this.#closeIfUnused(shared)
    }
  }

  /** Returns the maximum size of a shared transaction that a bundle of this size joins. */
  #limitFor(bytes: number): number {
    return bytes <= TINY_BYTES_MAX / 2 ? TINY_BYTES_MAX : this.#bytesMax()
  }

  #join(bytes: number): Shared {
    const { clusterId, leader } = this.#metadata.status()
    const nowMs = performance.now()
    const last = this.#current
    const isSpent =
      last && (nowMs - last.openedMs > AGE_MS_MAX || last.bytes + bytes > this.#limitFor(bytes))
    // Without a quorum, a put should fail before it sends any data.
    if (isSpent || last?.clusterId !== clusterId || leader === undefined) this.retire()
    this.#current ??= {
      // No single bundle may cancel what others wait for.
      opening: this.#transactions.open(PUT_PURPOSE, new AbortController().signal),
      clusterId,
      openedMs: nowMs,
      bytes: 0,
      bundles: 0,
    }
    this.#current.bytes += bytes
    this.#current.bundles++
    return this.#current
  }

  #onPause(): void {
    if (this.#running > 0) return
    this.#series = 0
    this.retire()
  }

  #closeIfUnused(shared: Shared): void {
    if (shared.bundles > 0 || shared === this.#current) return
    if (shared.transaction !== undefined) shared.transaction.abandon()
    else shared.opening.then((transaction) => transaction.abandon()).catch(() => {})
  }
}
