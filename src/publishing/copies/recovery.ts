/**
 * Lets a publisher that was restored from a backup learn its own orders back from the holders.
 *
 * A node can't tell that it was restored, nor whom it has forgotten, so it asks each peer that connects
 * for a list. The orders are signed, so a peer can only withhold some or replay old ones. `OwnOrders`
 * sees to it that whatever a person decides later outranks those.
 */
import { LRUCache } from 'lru-cache'
import type { CID } from 'multiformats/cid'
import { type Clock, DAY_MS, DpsError, RunningOperations, SerialQueue } from '../../base/index.js'
import { formatCid } from '../../content/index.js'
import type { Call, CallClient } from '../../network/index.js'
import type { Log } from '../../observability/index.js'
import type { FetchPin, PinInfo } from '../../read/index.js'
import { OWNER, type Pin, type References } from '../../store/index.js'
import {
  type CopyOrder,
  decodeListReply,
  decodeListRequest,
  encodeListReply,
  encodeListRequest,
  LIST_ORDERS,
  LISTED_ORDERS_MAX,
} from './codec.js'
import { knowsDecision } from './decisions.js'
import { keyOf, type OrderBook, type OrderRecord } from './order-book.js'
import type { OwnOrders } from './own-orders.js'

const PAGES_MAX = 1_000
const CALL_TIMEOUT_MS = 15_000
const ASKED_PEERS_MAX = 10_000
/** Anyone who has seen an order can list it, so only this many peers are noted without a proof. */
const CLAIMANTS_MAX = 16

export interface OrderRecoveryComponents {
  book: OrderBook
  references: Pick<References, 'pin' | 'pinOf' | 'endPin'>
  calls: Pick<CallClient, 'call'>
  isConnected(peerId: string): boolean
  /** Fetches and pins a CID that a peer holds. */
  keepFrom(peerId: string, cid: CID, pin: Partial<FetchPin>, signal: AbortSignal): Promise<unknown>
  own: Pick<OwnOrders, 'admit'>
  /** Called when the holders of a record should be checked. */
  onChange(record: OrderRecord): void
  peerId: string
  clock: Pick<Clock, 'now'>
  log: Log
}

/** Serves and calls `list-orders`, and brings this node's pins in line with the orders it learns. */
export class OrderRecovery {
  readonly #components: OrderRecoveryComponents
  /** The monotonic time at which each peer has last listed all orders. */
  readonly #asked = new LRUCache<string, number>({ max: ASKED_PEERS_MAX })
  readonly #running = new RunningOperations()
  readonly #queue = new SerialQueue()
  readonly #fetching = new Set<OrderRecord>()
  readonly #startedMs = performance.now()

  constructor(components: OrderRecoveryComponents) {
    this.#components = components
  }

  /** Cancels the running fetches. */
  stop(): Promise<void> {
    return this.#running.stop()
  }

  /** Responds to `list-orders` with a page of the orders that the caller itself has signed. */
  answer({ peer, payload }: Pick<Call, 'peer' | 'payload'>): { payload: Uint8Array } {
    const after = decodeListRequest(payload)
    const page = this.#components.book
      .ordersOf(peer)
      .map((order) => ({ order, key: keyOf(order) }))
      .filter(({ key }) => key > after)
      .sort((a, b) => (a.key < b.key ? -1 : 1))
    const listed = page.slice(0, LISTED_ORDERS_MAX)
    const next = page.length > listed.length ? listed.at(-1)!.key : ''
    return { payload: encodeListReply({ orders: listed.map(({ order }) => order), next }) }
  }

  /**
   * Learns the orders that a peer keeps for this node, unless it has listed them within a day.
   *
   * @throws the errors of `CallClient.call`, and INVALID_ARGUMENT if the response is invalid
   */
  async ask(peerId: string, signal: AbortSignal): Promise<void> {
    if (performance.now() - (this.#asked.get(peerId) ?? -Infinity) < DAY_MS) return
    const call = { signal, timeoutMs: CALL_TIMEOUT_MS, replyBodyBytesMax: 0 }
    const seen = new Set<string>()
    for (let page = 0, after = ''; page < PAGES_MAX; page++) {
      const request = { payload: encodeListRequest(after) }
      const reply = await this.#components.calls.call(peerId, LIST_ORDERS, request, call)
      const { orders, next } = decodeListReply(reply.payload)
      const own = orders.filter(({ publisher }) => publisher === this.#components.peerId)
      for (const order of own) await this.learn(order, peerId)
      for (const order of own) seen.add(keyOf(order))
      // Only a full page of new orders has a successor, so a peer can't prolong the listing.
      if (next === '' || seen.size < (page + 1) * LISTED_ORDERS_MAX) break
      after = next
    }
    this.#asked.set(peerId, performance.now())
  }

  /**
   * Takes note of an order of this node that another peer has shown.
   *
   * @param holder the peer, if it has listed the order as one that it keeps
   */
  async learn(order: CopyOrder, holder?: string): Promise<void> {
    const { book, clock, own, onChange, log } = this.#components
    const known = book.get(order)
    // A withdrawal is forgotten when it expires, and the orders before it expire no later.
    const isOutdated = order.label
      ? order.sequence < (book.name(order)?.order.sequence ?? 0)
      : order.expiresAtMs <= clock.now()
    if (known === undefined && isOutdated) return
    const isNewer = order.sequence > (known?.order.sequence ?? 0)
    const overruling = await own.admit(order, async () => {
      if (!isNewer) return
      log.info({ cid: formatCid(order.cid), peer: holder }, 'learned an order of this node back')
      await book.put(order, {
        madeCopies: order.copies,
        ...(!order.label && { isRestoring: true }),
      })
    })
    const record = overruling ?? book.get(order)
    if (record === undefined) return
    const { holders } = record
    const isToldOfEnd = order.copies === 0 && order.sequence === record.order.sequence
    const isUnknown = holder !== undefined && !holders.has(holder) && !isToldOfEnd
    if (isUnknown && holders.size < CLAIMANTS_MAX) {
      holders.set(holder, 0)
      await book.save(record)
    }
    if (isNewer || isUnknown || overruling) onChange(record)
  }

  /**
   * Brings the pin in line with an order that was learned back. Missing content is fetched in the
   * background, if a holder is connected.
   */
  async restore(record: OrderRecord): Promise<void> {
    const { references, clock, isConnected, log } = this.#components
    const { order } = record
    const { cid } = order
    const pin = await references.pinOf(cid)
    if (!record.isRestoring || record.order !== order) return
    if (order.copies === 0) {
      // A name or another publisher may want the same CID, so only the owner's claim ends. Nobody has
      // asked for that on this machine, so the chunks stay.
      if (pin && !this.#isAskedAfter(pin, order) && (await references.endPin(cid, OWNER)))
        log.info(
          { cid: formatCid(cid) },
          'stopped serving a publication that was withdrawn after the backup',
        )
    } else if (!order.isTtl || order.expiresAtMs > clock.now()) {
      if (pin === undefined) {
        const provenFirst = [...record.holders].sort((a, b) => b[1] - a[1] || Math.random() - 0.5)
        const [holder] = provenFirst.find(([peerId]) => isConnected(peerId)) ?? []
        if (holder !== undefined) this.#fetch(record, holder)
        return
      }
      await references.pin(cid, this.#pinFor(order))
    }
    if (record.order !== order) return
    record.isRestoring = undefined
    await this.#components.book.save(record)
  }

  /**
   * Checks whether a person has asked for a pin after a withdrawal, which lists the requests that it
   * knew of. One without that list was signed by the time of its sequence, and before this run.
   */
  #isAskedAfter({ createdAt, askedAt = createdAt }: Pin, withdrawal: CopyOrder): boolean {
    // Nobody has asked for a pin that was fetched back.
    if (askedAt > 0 && withdrawal.decisionsMs?.length && !knowsDecision(withdrawal, askedAt))
      return true
    const startedAt = this.#components.clock.now() - (performance.now() - this.#startedMs)
    return askedAt > Math.min(withdrawal.sequence, startedAt)
  }

  /** Lists the publications whose content is still to be fetched. Their kind is not known yet. */
  async *unpinned(): AsyncGenerator<PinInfo> {
    const { book, references, clock } = this.#components
    for (const { order } of book.list().filter(({ isRestoring }) => isRestoring)) {
      const {
        cid,
        publisher,
        copies: copiesWanted,
        sizeBytes,
        sequence,
        isTtl,
        expiresAtMs,
      } = order
      const isOver = copiesWanted === 0 || (isTtl && expiresAtMs <= clock.now())
      if (isOver || (await references.pinOf(cid)) !== undefined) continue
      const status = { state: 'restoring', label: '', publisher, copies: 0, copiesWanted } as const
      const times = { createdAt: sequence, expiresAt: isTtl ? expiresAtMs : undefined }
      yield { cid, name: '', kind: 'file', sizeBytes, ...times, ...status }
    }
  }

  #fetch(record: OrderRecord, holder: string): void {
    const { keepFrom, onChange, log } = this.#components
    if (this.#fetching.has(record)) return
    this.#fetching.add(record)
    const approve = async () => {
      if (record.order.copies === 0)
        throw new DpsError('CANCELLED', 'the publication has been withdrawn')
    }
    const fetch = async (signal: AbortSignal) => {
      const { order } = record
      signal.throwIfAborted()
      await approve()
      await keepFrom(holder, order.cid, { ...this.#pinFor(order), approve }, signal)
      onChange(record)
    }
    this.#running
      .run(undefined, (signal) => this.#queue.run(() => fetch(signal)))
      .catch((err) => {
        if (!this.#running.signal.aborted && record.order.copies > 0)
          log.warn({ err, cid: formatCid(record.order.cid) }, 'could not fetch a publication back')
      })
      .finally(() => this.#fetching.delete(record))
  }

  #pinFor({ isTtl, expiresAtMs }: CopyOrder): { ttlMs: number; isRestored: true } {
    const ttlMs = isTtl ? Math.max(1, expiresAtMs - this.#components.clock.now()) : 0
    return { ttlMs, isRestored: true }
  }
}
