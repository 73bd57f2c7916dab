/**
 * Protects the chunks that other peers store on this node during their transactions.
 *
 * The sender identifies its transaction in each request. A lease protects the chunks from garbage
 * collection until the transaction ends, or until a sender outside the cluster has stored nothing
 * for `ttlMs`. By then, other references protect whatever the transaction committed.
 *
 * Finished transactions are looked up only before a garbage collection and when a limit is reached,
 * because keeping a lease a little longer does no harm.
 */
import {
  type AbortOptions,
  type Clock,
  DiskFullError,
  DpsError,
  humanBytes,
  systemClock,
} from '../base/index.js'
import type { ChunkStore, Lease, References } from '../store/index.js'

export interface PeerLeasesComponents {
  references: Pick<References, 'openLease' | 'suspendedLeases'>
  store: Pick<ChunkStore, 'stats'>
  /**
   * Returns the subset of `transactions` that have ended. Once the call resolves, the data that
   * they committed no longer needs their leases for protection.
   */
  ended(transactions: readonly string[], options: AbortOptions): Promise<readonly string[]>
  /**
   * Resolves once all data committed before the call is protected from garbage collection without
   * its leases.
   */
  caughtUp?(options: AbortOptions): Promise<void>
  /**
   * Checks whether the peer is a cluster member. Members may fill the disk in a single transaction,
   * because they commit a large file in parts.
   * @default no peer is a member
   */
  isMember?(peer: string): boolean
  /**
   * Returns the space, in bytes, above which this node refuses members' new files, or 0 if only its
   * disks limit them.
   */
  capacityBytes?(): number
  /** The clock for lease expiry. Must be the same clock that `references` uses. */
  clock?: Clock
}

export interface PeerLeasesInit {
  /**
   * How long a transaction can go without storing anything before its lease expires.
   * @default an hour
   */
  ttlMs?: number
  /**
   * Maximum number of open transactions per peer.
   * @default 1024
   */
  transactionsPerPeerMax?: number
}

/**
 * The `purpose` of the leases that protect peer transactions. The `subject` of such a lease is the
 * transaction name.
 */
export const PEER_TRANSACTION_PURPOSE = 'upload'
const TTL_MS = 3600 * 1000
/**
 * Lease TTL for cluster members, in milliseconds. In practice, such a lease lasts until its
 * transaction ends. The TTL is long because a member's data source may pause for hours, and this
 * node may hold the only copy of the chunks.
 */
const MEMBER_TTL_MS = 365 * 24 * TTL_MS
const TRANSACTIONS_PER_PEER_MAX = 1024
const FREE_BYTES_MS = 1000

interface LeaseOptions extends AbortOptions {
  /** Set for a rewrite that frees space, which may exceed the node's capacity. */
  isRewrite?: boolean
}

interface PeerTransaction {
  lease: Promise<Lease>
  /** Total size, in bytes, of the chunks that the peer has sent in this transaction. */
  bytes: number
  expiresAtMs: number
}

/** Maintains one lease for each transaction in which a peer stores chunks on this node. */
export class PeerLeases {
  readonly #components: PeerLeasesComponents
  readonly #clock: Clock
  readonly #ttlMs: number
  readonly #transactionsPerPeerMax: number
  /** The open transactions, keyed by peer id and then by transaction name. */
  readonly #peers = new Map<string, Map<string, PeerTransaction>>()

  #space: { freeBytes: number; usedBytes: number; atMs: number } | undefined

  constructor(components: PeerLeasesComponents, init: PeerLeasesInit = {}) {
    this.#components = components
    this.#clock = components.clock ?? systemClock
    this.#ttlMs = init.ttlMs ?? TTL_MS
    this.#transactionsPerPeerMax = init.transactionsPerPeerMax ?? TRANSACTIONS_PER_PEER_MAX
  }

  /** Checks whether a peer is a member of this node's cluster. */
  isMember(peer: string): boolean {
    return this.#components.isMember?.(peer) ?? false
  }

  /**
   * Adds `sizeBytes` to a peer's transaction. Returns the transaction's lease and the total number
   * of bytes it has sent, including these.
   *
   * @throws RESOURCE_EXHAUSTED if the peer has too many open transactions, or if its transactions
   *   would use more space than they leave free, or if a member would exceed this node's capacity
   */
  async leaseOf(
    peer: string,
    transaction: string,
    sizeBytes: number,
    options: LeaseOptions = {},
  ): Promise<{ lease: Lease; transactionBytes: number }> {
    if ((await this.#refusal(peer, transaction, sizeBytes, options)) !== undefined) {
      await this.releaseEnded(options)
      const refusal = await this.#refusal(peer, transaction, sizeBytes, options)
      if (refusal !== undefined) throw refusal
    }
    // Do not `await` until the transaction is in the map, so that concurrent calls can't open a
    // second lease for it.
    const transactions = this.#transactionsOf(peer)
    this.#peers.set(peer, transactions)
    const ttlMs = this.isMember(peer) ? MEMBER_TTL_MS : this.#ttlMs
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

  /**
   * Releases the leases of all transactions that have ended, including leases left over from before
   * a restart.
   */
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

  /**
   * Releases a cluster member's lease after the member has committed everything the lease covers.
   * This also works for a lease left over from before a restart.
   */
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
   * Returns the error to reject a request with, or undefined if the request is within the peer's
   * limits. For a peer outside the cluster, the total size of its open transactions must not exceed
   * the remaining free space.
   */
  async #refusal(
    peer: string,
    transaction: string,
    sizeBytes: number,
    { isRewrite = false, ...options }: LeaseOptions,
  ): Promise<DpsError | undefined> {
    const isMember = this.isMember(peer)
    const capacityBytes = isMember && !isRewrite ? (this.#components.capacityBytes?.() ?? 0) : 0
    if (
      capacityBytes > 0 &&
      (await this.#spaceNow(options)).usedBytes + sizeBytes > capacityBytes
    ) {
      return new DiskFullError(`the node is full: its capacity is ${humanBytes(capacityBytes)}`, {
        hint: 'delete files and empty the trash, or raise its capacity; see: dps-node node ls',
      })
    }
    const freeBytes = isMember ? Infinity : (await this.#spaceNow(options)).freeBytes
    const transactions = this.#transactionsOf(peer)
    if (!transactions.has(transaction) && transactions.size >= this.#transactionsPerPeerMax) {
      const what = `peer ${peer} has ${transactions.size} unfinished transactions on this node`
      return new DpsError('RESOURCE_EXHAUSTED', what, {
        hint: 'try again when some of them have finished',
      })
    }
    if (isMember) return undefined
    let bytes = sizeBytes
    for (const each of transactions.values()) bytes += each.bytes
    if (bytes <= freeBytes) return undefined
    return new DpsError(
      'RESOURCE_EXHAUSTED',
      `the unfinished transactions of peer ${peer} would use ${bytes} bytes, but only ${freeBytes} are free`,
      { hint: 'free up disk space on that node, or run there: dps-node gc' },
    )
  }

  /**
   * Returns the free and used disk space. They are cached for {@link FREE_BYTES_MS}, because every
   * message of a transaction needs them.
   */
  async #spaceNow(options: AbortOptions): Promise<{ freeBytes: number; usedBytes: number }> {
    const nowMs = this.#clock.monotonicMs()
    if (this.#space === undefined || nowMs - this.#space.atMs >= FREE_BYTES_MS) {
      const stats = await this.#components.store.stats(options)
      const freeBytes = Math.min(stats.freeBytes, stats.capacityBytes - stats.usedBytes)
      this.#space = { freeBytes, usedBytes: stats.usedBytes, atMs: nowMs }
    }
    return this.#space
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
