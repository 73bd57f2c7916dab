/**
 * Protects the chunks that other peers store on this node during their transactions.
 *
 * The sender names its transaction in each request. A lease keeps the chunks from garbage collection
 * until the transaction has ended, or until a sender outside of the cluster has stored nothing more for `ttlMs`. By then,
 * other references keep what the transaction committed.
 *
 * Ended transactions are looked up only before a collection and when a limit is reached, because a
 * lease that stays a little longer does no harm.
 */
import { type AbortOptions, type Clock, DpsError, systemClock } from '../base/index.js'
import type { ChunkStore, Lease, References } from '../store/index.js'

export interface PeerLeasesComponents {
  references: Pick<References, 'openLease' | 'suspendedLeases'>
  store: Pick<ChunkStore, 'stats'>
  /**
   * Returns those of these transactions that have ended. When it resolves, the contents that they
   * committed are kept without their leases.
   */
  ended(transactions: readonly string[], options: AbortOptions): Promise<readonly string[]>
  /** Resolves when all contents that were committed before the call are kept without their leases. */
  caughtUp?(options: AbortOptions): Promise<void>
  /** Members may fill the disk with one transaction: they commit a large file in parts. @default no peer is one */
  isMember?(peer: string): boolean
  /** The clock that `references` uses. */
  clock?: Clock
}

export interface PeerLeasesInit {
  /** A lease expires when its transaction has stored nothing for this long. @default an hour */
  ttlMs?: number
  /** Open transactions of one peer. @default 1024 */
  transactionsPerPeerMax?: number
}

/** Purpose of these leases. Their subject is the name of the transaction. */
export const PEER_TRANSACTION_PURPOSE = 'upload'
const TTL_MS = 3600 * 1000
/** A member's source may pause for hours, and no other node may have the chunks. Its lease ends with its transaction. */
const MEMBER_TTL_MS = 365 * 24 * TTL_MS
const TRANSACTIONS_PER_PEER_MAX = 1024
const FREE_BYTES_MS = 1000

interface PeerTransaction {
  lease: Promise<Lease>
  /** Sum of the chunks that the peer has sent for this transaction. */
  bytes: number
  expiresAtMs: number
}

/** One lease for each transaction in which a peer stores chunks on this node. */
export class PeerLeases {
  readonly #components: PeerLeasesComponents
  readonly #clock: Clock
  readonly #ttlMs: number
  readonly #transactionsPerPeerMax: number
  /** By peer, then by the name of the transaction. */
  readonly #peers = new Map<string, Map<string, PeerTransaction>>()

  #free: { bytes: number; atMs: number } | undefined

  constructor(components: PeerLeasesComponents, init: PeerLeasesInit = {}) {
    this.#components = components
    this.#clock = components.clock ?? systemClock
    this.#ttlMs = init.ttlMs ?? TTL_MS
    this.#transactionsPerPeerMax = init.transactionsPerPeerMax ?? TRANSACTIONS_PER_PEER_MAX
  }

  /**
   * Returns the lease for `sizeBytes` more of a peer's transaction, and how much the transaction has sent with them.
   *
   * @throws RESOURCE_EXHAUSTED if the peer has too many open transactions, or if they would take more
   * space than they leave free
   */
  async leaseOf(
    peer: string,
    transaction: string,
    sizeBytes: number,
    options: AbortOptions = {},
  ): Promise<{ lease: Lease; transactionBytes: number }> {
    if ((await this.#refusal(peer, transaction, sizeBytes, options)) !== undefined) {
      await this.releaseEnded(options)
      const refusal = await this.#refusal(peer, transaction, sizeBytes, options)
      if (refusal !== undefined) throw refusal
    }
    // No `await` until the transaction is in the map, so that it gets only one lease.
    const transactions = this.#transactionsOf(peer)
    this.#peers.set(peer, transactions)
    const ttlMs = this.#components.isMember?.(peer) ? MEMBER_TTL_MS : this.#ttlMs
    let known = transactions.get(transaction)
    if (known === undefined || this.#isExpired(known)) {
      known = { lease: this.#open(transaction, ttlMs), bytes: 0, expiresAtMs: 0 }
      transactions.set(transaction, known)
      known.lease.catch(() => transactions.delete(transaction))
    }
    known.bytes += sizeBytes
    known.expiresAtMs = this.#clock.monotonicMs() + ttlMs
    const lease = await known.lease
    // Each use extends the lease.
    lease.protect([])
    return { lease, transactionBytes: known.bytes }
  }

  /** Releases the leases of all transactions that have ended, also those of an earlier process. */
  async releaseEnded(options: AbortOptions = {}): Promise<void> {
    const { references, ended } = this.#components
    const left = references.suspendedLeases().filter(isOfPeer)
    const names = new Set(left.map(({ subject }) => subject))
    for (const transactions of this.#peers.values())
      for (const name of transactions.keys()) names.add(name)
    if (names.size === 0) return
    const over = new Set(await ended([...names], options))
    const leases: (Lease | Promise<Lease>)[] = left.filter(({ subject }) => over.has(subject))
    for (const [peer, transactions] of this.#peers) {
      for (const [name, transaction] of transactions) {
        if (!over.has(name) && !this.#isExpired(transaction)) continue
        transactions.delete(name)
        leases.push(transaction.lease)
      }
      if (transactions.size === 0) this.#peers.delete(peer)
    }
    await Promise.all(leases.map(async (lease) => (await lease).release()))
  }

  /** Ends a lease of a member, which has committed all that it covers. Also one of an earlier process. */
  async release(peer: string, name: string, options: AbortOptions = {}): Promise<void> {
    const { references, caughtUp, isMember } = this.#components
    if (caughtUp === undefined || isMember?.(peer) === false) return
    await caughtUp(options)
    const running = this.#peers.get(peer)?.get(name)
    this.#peers.get(peer)?.delete(name)
    const left = references.suspendedLeases().filter(isOfPeer)
    for (const lease of left) if (lease.subject === name) await lease.release()
    await (await running?.lease)?.release()
  }

  #open(transaction: string, ttlMs: number): Promise<Lease> {
    const init = { ttlMs, purpose: PEER_TRANSACTION_PURPOSE, subject: transaction }
    return this.#components.references.openLease(init)
  }

  /**
   * The limit in bytes depends on the disk: the open transactions of a peer outside of the cluster may take at most as much
   * space as they leave free.
   */
  async #refusal(
    peer: string,
    transaction: string,
    sizeBytes: number,
    options: AbortOptions,
  ): Promise<DpsError | undefined> {
    const isMember = this.#components.isMember?.(peer) ?? false
    const freeBytes = isMember ? Infinity : await this.#freeBytes(options)
    const transactions = this.#transactionsOf(peer)
    if (!transactions.has(transaction) && transactions.size >= this.#transactionsPerPeerMax) {
      const what = `peer ${peer} has ${transactions.size} unfinished transactions on this node`
      return new DpsError('RESOURCE_EXHAUSTED', what, { hint: 'try again when some have ended' })
    }
    if (isMember) return undefined
    let bytes = sizeBytes
    for (const each of transactions.values()) bytes += each.bytes
    if (bytes <= freeBytes) return undefined
    return new DpsError(
      'RESOURCE_EXHAUSTED',
      `the unfinished transactions of peer ${peer} would take ${bytes} bytes; ${freeBytes} are free`,
      { hint: 'free space on the disk of that node, or run there: dps-node gc' },
    )
  }

  /** Asks the disk at most once in {@link FREE_BYTES_MS}, because each message of a transaction asks for it. */
  async #freeBytes(options: AbortOptions): Promise<number> {
    const nowMs = this.#clock.monotonicMs()
    if (this.#free === undefined || nowMs - this.#free.atMs >= FREE_BYTES_MS) {
      const stats = await this.#components.store.stats(options)
      const bytes = Math.min(stats.freeBytes, stats.capacityBytes - stats.usedBytes)
      this.#free = { bytes, atMs: nowMs }
    }
    return this.#free.bytes
  }

  #transactionsOf(peer: string): Map<string, PeerTransaction> {
    return this.#peers.get(peer) ?? new Map()
  }

  #isExpired({ expiresAtMs }: PeerTransaction): boolean {
    return expiresAtMs <= this.#clock.monotonicMs()
  }
}

function isOfPeer({ purpose }: Lease): boolean {
  return purpose === PEER_TRANSACTION_PURPOSE
}
