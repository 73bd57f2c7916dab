/**
 * Lets a burst of small writes share one transaction. This saves state rows on every node and a
 * lease on each holder. An open transaction prevents its holders from collecting new garbage, so a
 * shared transaction is kept short-lived.
 */
import {
  PUT_PURPOSE,
  type TransactionComponents,
  type TransactionUse,
  type WriteTransaction,
  type WriteTransactions,
} from './transaction.js'

/** Idle time, in milliseconds, after which a burst of writes is considered finished. */
const PAUSE_MS = 100
/**
 * Number of writes at the start of a burst that get their own transactions, because sharing one
 * costs two extra commands.
 */
const UNSHARED_WRITES = 8
/** Maximum age at which a shared transaction still accepts new writes. */
const AGE_MS_MAX = 3000
/**
 * Maximum total size, in bytes, of the writes in one shared transaction. Holders delay their write
 * barriers for transactions above 5 MiB.
 */
const BYTES_MAX = 4 * 1024 * 1024

interface Shared {
  opening: Promise<WriteTransaction>
  /** Set once the transaction is open. */
  transaction?: WriteTransaction
  clusterId: string
  openedMs: number
  bytes: number
  /**
   * Number of writes that are using the transaction. It is never closed while this is above zero.
   */
  writes: number
}

/**
 * Provides transactions for small writes, switching to a shared transaction during a burst of
 * writes.
 */
export class SharedTransactions {
  readonly #transactions: Pick<WriteTransactions, 'open'>
  readonly #metadata: TransactionComponents['metadata']
  /** The transaction that the next write may join. */
  #current: Shared | undefined
  /** Number of writes in the current burst. `#running` counts those that have not finished. */
  #series = 0
  #running = 0
  #pause: NodeJS.Timeout | undefined

  constructor(
    transactions: Pick<WriteTransactions, 'open'>,
    metadata: TransactionComponents['metadata'],
  ) {
    this.#transactions = transactions
    this.#metadata = metadata
  }

  /**
   * Runs a write that adds no segments, in either its own or a shared transaction. `work` must call
   * `end` or `abandon` on the transaction.
   *
   * @param signal must be the same for all writes
   * @throws UNAVAILABLE if there is no leader; the errors of `work`
   */
  async run<T>(
    bytes: number,
    signal: AbortSignal,
    work: (transaction: TransactionUse) => Promise<T>,
  ): Promise<T> {
    this.#running++
    try {
      if (++this.#series > UNSHARED_WRITES) return await this.#runShared(bytes, signal, work)
      return await work(await this.#transactions.open(PUT_PURPOSE, signal))
    } finally {
      this.#running--
      this.#pause ??= setTimeout(() => this.#onPause(), PAUSE_MS).unref()
      this.#pause.refresh()
    }
  }

  /**
   * Stops new writes from joining the current shared transaction. It is closed once its last write
   * finishes.
   */
  retire(): void {
    const shared = this.#current
    this.#current = undefined
    if (shared !== undefined) this.#closeIfUnused(shared)
  }

  async #runShared<T>(
    bytes: number,
    signal: AbortSignal,
    work: (transaction: TransactionUse) => Promise<T>,
  ): Promise<T> {
    const shared = this.#join(bytes, signal)
    try {
      shared.transaction ??= await shared.opening
      const { name, lease } = shared.transaction
      return await work({ name, lease, isShared: true, isOver: false, end() {}, abandon() {} })
    } catch (error) {
      // The transaction may have been closed, so don't reuse it.
      if (this.#current === shared) this.#current = undefined
      throw error
    } finally {
      shared.writes--
      this.#closeIfUnused(shared)
    }
  }

  #join(bytes: number, signal: AbortSignal): Shared {
    const { clusterId, leader } = this.#metadata.status()
    const nowMs = performance.now()
    const last = this.#current
    const isSpent = last && (nowMs - last.openedMs > AGE_MS_MAX || last.bytes + bytes > BYTES_MAX)
    // Without a quorum, a write should fail before it sends any data.
    if (isSpent || last?.clusterId !== clusterId || leader === undefined) this.retire()
    this.#current ??= {
      opening: this.#transactions.open(PUT_PURPOSE, signal),
      clusterId,
      openedMs: nowMs,
      bytes: 0,
      writes: 0,
    }
    this.#current.bytes += bytes
    this.#current.writes++
    return this.#current
  }

  #onPause(): void {
    if (this.#running > 0) return
    this.#series = 0
    this.retire()
  }

  #closeIfUnused(shared: Shared): void {
    if (shared.writes === 0 && shared !== this.#current) shared.transaction?.abandon()
  }
}
