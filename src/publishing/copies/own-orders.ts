/**
 * Signs all orders of this node, and decides what to do with those that other peers show it.
 *
 * A node that was restored from a backup meets orders of its own that it has forgotten. One that was
 * signed in the knowledge of this node's last decision is later, and replaces it. Any other is earlier,
 * whatever its sequence, so the decision is signed again above it.
 */
import { type Clock, DAY_MS, SerialQueue, splitLabel } from '../../base/index.js'
import { formatCid, sha256 } from '../../content/index.js'
import type { Log } from '../../observability/index.js'
import type { References } from '../../store/index.js'
import { type ChosenPeers, hasPeerList, peerListOf } from './chosen-peers.js'
import { type CopyOrder, nameKey, nameOf, type OrderTerms, signOrder } from './codec.js'
import { joinDecisions, knowsDecision } from './decisions.js'
import { keptUntilMs, ORDER_MS } from './holder.js'
import { type NameTerms, sequenceAfter } from './name-plan.js'
import type { NameRecord, OrderBook, OrderRecord } from './order-book.js'

/** Age at which an order is renewed. */
const RENEW_MS = DAY_MS
/** Bounds a contest between two running nodes that have the same key. */
const REASSERTIONS_MAX = 3
const SECRET_BYTES = 16

export interface OwnOrdersComponents {
  book: OrderBook
  chosen: Pick<ChosenPeers, 'namedPeersOf' | 'otherPeersOf'>
  references: Pick<References, 'pinOf'>
  /** Signs with this node's key. */
  sign(bytes: Uint8Array): Uint8Array | Promise<Uint8Array>
  peerId: string
  clock: Pick<Clock, 'now'>
  log: Log
}

interface DecisionOptions {
  /** An order that another peer has, and that the new one must replace too. */
  found?: CopyOrder | undefined
  /** Stored along with the order. */
  state?: Partial<OrderRecord>
  /** The peers that the person has named. If there are none, the earlier ones remain. */
  friends?: readonly string[] | undefined
}

/** Changes this node's orders, one at a time. An order with a label is the order of that name. */
export class OwnOrders {
  readonly #components: OwnOrdersComponents
  readonly #queue = new SerialQueue()
  /** For what a person has decided in this run of the node, how often it was signed again. */
  readonly #reassertions = new WeakMap<OrderRecord | NameRecord, number>()

  constructor(components: OwnOrdersComponents) {
    this.#components = components
  }

  /**
   * Returns the secret of the name that follows one of this node's names. It is random to anyone
   * without the node's key. It derives from that key, so that a publisher that was restored from a
   * backup older than the name still finds it. Ed25519 signatures are deterministic.
   *
   * @param label the label of the earlier name with its secret, or the bare label for the first name
   */
  async secretAfter(label: string): Promise<string> {
    const signature = await this.#components.sign(Buffer.from(`dps-name-secret:${label}`))
    return Buffer.from(sha256(signature)).toString('base64url', 0, SECRET_BYTES)
  }

  /** Signs and durably stores what a person has asked for. */
  decide(terms: NameTerms, { found, state, friends }: DecisionOptions = {}): Promise<OrderRecord> {
    const { book, chosen, peerId: publisher, clock } = this.#components
    return this.#queue.run(async () => {
      const known = this.#recordOf(terms)?.order
      const previous = (found?.sequence ?? 0) > (known?.sequence ?? 0) ? found : known
      const nowMs = clock.now()
      // A version of a name also overrides an earlier `pin rm` of its CID.
      const sources = [terms, known, found, book.get({ cid: terms.cid, publisher })?.order]
      const decisionsMs = joinDecisions([nowMs, nowMs], ...sources.map((it) => it?.decisionsMs))
      const sequence = sequenceAfter(previous, nowMs)
      const earlier = previous?.isEnded ? undefined : previous
      const namedPeers = friends?.length
        ? peerListOf(terms, friends)
        : earlier && chosen.namedPeersOf(earlier)
      const next = { ...terms, publisher, sequence, decisionsMs, namedPeers }
      const otherPeers = chosen.otherPeersOf({ ...next, otherPeers: earlier?.otherPeers })
      const order = await this.#sign({ ...next, otherPeers }, nowMs)
      const record = await book.put(order, state)
      this.#reassertions.set(this.#recordOf(order)!, 0)
      return record
    })
  }

  /** Returns the terms that end an order. They outlast it, so that it can't be replayed. */
  endOf(order: NameTerms): NameTerms {
    const expiresAtMs = Math.max(order.expiresAtMs, this.#components.clock.now() + ORDER_MS)
    return { ...order, copies: 0, isEnded: true, expiresAtMs }
  }

  /**
   * Extends an order if that is due or the chosen peers have changed, and returns whether it did. The
   * sequence rises only by one, so that a restored node can't overrule a later decision by renewing
   * an old order.
   */
  async renew(order: CopyOrder): Promise<boolean> {
    const { book, chosen, clock } = this.#components
    if (order.copies === 0) return false
    const expiresAtMs = order.isTtl ? order.expiresAtMs : clock.now() + ORDER_MS
    const namedPeers = chosen.namedPeersOf(order)
    const otherPeers = chosen.otherPeersOf({ ...order, namedPeers })
    const isListed =
      Boolean(namedPeers?.length) === Boolean(order.namedPeers?.length) &&
      Buffer.compare(otherPeers, order.otherPeers ?? new Uint8Array()) === 0
    if (isListed && Math.abs(expiresAtMs - order.expiresAtMs) <= RENEW_MS) return false
    return await this.#amend(order, { expiresAtMs, namedPeers, otherPeers }, (next) =>
      book.put(next),
    )
  }

  /** Lists the holders in an order of 0.5.0 without extending it. See `ChosenPeers.namedPeersOf`. */
  async nameHolders(order: CopyOrder): Promise<void> {
    const { book, chosen } = this.#components
    const namedPeers = chosen.namedPeersOf(order)
    if (hasPeerList(order) || namedPeers === undefined) return
    const otherPeers = chosen.otherPeersOf({ ...order, namedPeers })
    await this.#amend(order, { namedPeers, otherPeers }, (next) => book.put(next))
  }

  /**
   * Removes the CID from the last order of a name without a secret, which must have been removed or have
   * expired. Anyone who guesses the label is shown that order, and the same content may be published
   * again under another name.
   */
  async concealEnd(order: CopyOrder): Promise<void> {
    const { book, peerId } = this.#components
    const cid = nameKey(nameOf(order))
    const isRevealing = !splitLabel(order.label).secret && !order.cid.equals(cid)
    if (order.publisher === peerId && isRevealing)
      await this.#amend(order, { cid, sizeBytes: 0 }, (next) => book.putName(next))
  }

  /** Signs and stores the successor of an order. Returns false if it has been replaced meanwhile. */
  #amend(
    order: CopyOrder,
    changes: Partial<OrderTerms>,
    store: (next: CopyOrder) => Promise<unknown>,
  ): Promise<boolean> {
    return this.#queue.run(async () => {
      if (this.#recordOf(order)?.order.sequence !== order.sequence) return false
      const terms = { ...order, ...changes, sequence: order.sequence + 1 }
      await store(await this.#sign(terms, order.decidedAtMs))
      return true
    })
  }

  /**
   * Calls `store` for an order that a peer has shown, unless it is an order of this node that a person
   * has overruled since. Every order that may be this node's own must pass through here.
   *
   * @returns the record of the order that overrules it, if any
   */
  async admit(shown: CopyOrder, store: () => Promise<unknown>): Promise<OrderRecord | undefined> {
    const { book, peerId, log } = this.#components
    if (shown.publisher !== peerId) return void (await store())
    return await this.#queue.run(async () => {
      const order = (await this.#reassert(shown)) ?? (await this.#endIfUnpinned(shown))
      if (order === undefined) return void (await store())
      const fields = { cid: formatCid(shown.cid), label: splitLabel(shown.label).label }
      log.info(fields, 'overruled an earlier order of this node')
      return await book.put(order)
    })
  }

  /** Signs a person's decision again if the shown order is earlier, but would outrank it. */
  async #reassert(shown: CopyOrder): Promise<CopyOrder | undefined> {
    const record = this.#recordOf(shown)
    if (record?.order.decidedAtMs === undefined) return undefined
    const { order } = record
    if (shown.sequence < order.sequence || Buffer.compare(shown.bytes, order.bytes) === 0)
      return undefined
    if (!this.#precedes(shown, order)) {
      // Nothing later than a decision of this run can have been forgotten.
      const count = this.#reassertions.get(record) ?? Infinity
      if (count >= REASSERTIONS_MAX) return undefined
      this.#reassertions.set(record, count + 1)
    }
    const decisionsMs = joinDecisions(order.decisionsMs, shown.decisionsMs)
    const expiresAtMs = Math.max(order.expiresAtMs, order.isEnded ? shown.expiresAtMs : 0)
    const terms = { ...order, sequence: shown.sequence + 1, decisionsMs, expiresAtMs }
    return await this.#sign(terms, order.decidedAtMs)
  }

  /**
   * Ends a forgotten version of a name whose CID a person has unpinned since, as `pin rm` would have
   * done. Like a renewal, that doesn't outrank a later version.
   */
  async #endIfUnpinned(shown: CopyOrder): Promise<CopyOrder | undefined> {
    const { book, references } = this.#components
    const { cid, publisher, label, isEnded, sequence } = shown
    if (!label || isEnded || sequence <= (book.name(shown)?.order.sequence ?? 0)) return undefined
    const removal = book.get({ cid, publisher })?.order
    if (!removal?.isEnded || !this.#precedes(shown, removal)) return undefined
    if ((await references.pinOf(cid)) !== undefined) return undefined
    return await this.#sign({ ...shown, ...this.endOf(shown), sequence: sequence + 1 }, undefined)
  }

  /** Checks whether an order was signed before what a person has decided on this machine. */
  #precedes(shown: CopyOrder, own: CopyOrder): boolean {
    const nowMs = this.#components.clock.now()
    // Once an order may have been deleted, later ones don't know of it.
    if (own.decidedAtMs === undefined || (!own.label && keptUntilMs(own) <= nowMs)) return false
    // If a stored order lists no decisions, only a clock that is still ahead gives it away.
    if (!shown.decisionsMs?.length) return shown.sequence > nowMs
    return !knowsDecision(shown, own.decidedAtMs)
  }

  #recordOf({ cid, label }: Pick<OrderTerms, 'cid' | 'label'>) {
    const { book, peerId: publisher } = this.#components
    return label ? book.name({ publisher, label }) : book.get({ cid, publisher })
  }

  async #sign(terms: OrderTerms, decidedAtMs: number | undefined): Promise<CopyOrder> {
    return { ...(await signOrder(terms, this.#components.sign)), decidedAtMs }
  }
}
