/**
 * Lets small writes that follow each other closely use one transaction. That saves rows of the state on every node, and a
 * lease on each holder. An open transaction keeps new garbage on its holders, so a shared one lives for a moment only.
 */
import {
  PUT_PURPOSE,
  type TransactionComponents,
  type TransactionUse,
  type WriteTransaction,
  type WriteTransactions,
} from './transaction.js'

/** A longer pause after a write ends a series of writes. */
const PAUSE_MS = 100
/** Sharing costs two commands, so the first writes of a series have transactions of their own. */
const UNSHARED_WRITES = 8
/** No further write joins a transaction after this time. */
const AGE_MS_MAX = 1000
/** The same for its bytes. Holders delay their barriers for transactions above 5 MiB. */
const BYTES_MAX = 4 * 1024 * 1024

interface Shared {
  opening: Promise<WriteTransaction>
  /** Set once it is open. */
  transaction?: WriteTransaction
  clusterId: string
  openedMs: number
  bytes: number
  /** The writes that use it. Invariant: it is closed only when there are none. */
  writes: number
}

export class SharedTransactions {
  readonly #transactions: Pick<WriteTransactions, 'open'>
  readonly #metadata: TransactionComponents['metadata']
  /** The transaction that the next write may join. */
  #current: Shared | undefined
  /** The number of writes in the current series, and of those that haven't ended. */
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
   * Runs a write that adds no segments. `work` must end or abandon its transaction.
   *
   * @param signal must be the same for all writes
   * @throws UNAVAILABLE without a leader; the errors of `work`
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

  /** No further write joins the current transaction. It is closed after its last write. */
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
      // The transaction may have been closed.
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
    // Without a quorum, a write fails before its bytes are sent.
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
