/**
 * Passes the orders of names between connected peers that keep the same name.
 *
 * A `resolve-name` request with an order tells the receiver that the caller keeps the name. Both
 * sides adopt the newer order, and remember each other until they disconnect. An update therefore
 * costs one call for each such pair, and no peer forwards a name that it doesn't keep. An order is
 * shown only to a peer that knows the name, because it lets anyone download the content.
 */
import { Limit } from '../../base/index.js'
import type { Call, CallClient } from '../../network/index.js'
import {
  type CopyOrder,
  decodeNameReply,
  decodeNameRequest,
  encodeNameQuery,
  encodeNameReply,
  encodeNameRequest,
  nameOf,
  type PublicationName,
  RESOLVE_NAME,
} from './codec.js'
import { idOfName, type NameRecord, type OrderBook } from './order-book.js'

const CALL_TIMEOUT_MS = 10_000
/** A peer admits only a few calls at once, and checks of copies need them too. */
const CALLS_PER_PEER = 2

export interface NameGossipComponents {
  book: Pick<OrderBook, 'name' | 'nameAt'>
  peerId: string
  /** Stores the order of a name that this node keeps, unless it knows a later one. */
  adopt(order: CopyOrder): Promise<unknown>
  calls: Pick<CallClient, 'call'>
  /** Checks whether this node serves a name. */
  isKept(record: NameRecord): boolean
  /** Returns the order of the version whose content this node serves. */
  servedOf(name: PublicationName): Promise<CopyOrder | undefined>
  /** Called when a peer has shown the newest order, so that it may have the content. */
  onOffer(record: NameRecord): void
}

/** Serves `resolve-name`, and tells the peers that keep a name about its newest order. */
export class NameGossip {
  readonly #components: NameGossipComponents
  /** For each connected peer, the names that it keeps. */
  readonly #peers = new Map<string, { names: Set<string>; limit: Limit }>()

  constructor(components: NameGossipComponents) {
    this.#components = components
  }

  /**
   * Responds to `resolve-name`.
   *
   * @throws INVALID_ARGUMENT if the request is malformed, or has an invalid order
   */
  async answer({ payload, peer }: Pick<Call, 'payload' | 'peer'>): Promise<Uint8Array> {
    const { book, isKept, servedOf, onOffer } = this.#components
    const request = decodeNameRequest(payload, { caller: peer, nameAt: (key) => book.nameAt(key) })
    if (request === undefined) return encodeNameReply(undefined)
    const { name, order } = request
    const record = book.name(name)
    if (record === undefined || !isKept(record)) return encodeNameReply(undefined)
    if (order !== undefined) {
      await this.#adopt(peer, order)
      if (order.cid.equals(record.order.cid)) onOffer(record)
    }
    const served = await servedOf(name)
    return encodeNameReply(record.order, served)
  }

  /**
   * Exchanges the orders of a name with a peer.
   *
   * @throws the errors of `CallClient.call`, and INVALID_ARGUMENT if the response is invalid
   */
  async exchange(peerId: string, record: NameRecord, signal: AbortSignal): Promise<void> {
    const { calls, onOffer, peerId: self } = this.#components
    const call = { signal, timeoutMs: CALL_TIMEOUT_MS, replyBodyBytesMax: 0, isRepeatable: true }
    const isNew = !this.keeps(peerId, record)
    const name = nameOf(record.order)
    const ask = (encode: () => Uint8Array) =>
      this.#stateOf(peerId).limit.run(async () => {
        const reply = await calls.call(peerId, RESOLVE_NAME, { payload: encode() }, call)
        return decodeNameReply(name, reply.payload)
      })
    const isStranger = isNew && peerId !== name.publisher
    if (isStranger && (await ask(() => encodeNameQuery(name, self))) === undefined) return
    const order = await ask(() => encodeNameRequest(name, record.order))
    if (order === undefined) this.#peers.get(peerId)?.names.delete(idOfName(record.order))
    else await this.#adopt(peerId, order)
    if (isNew && order?.cid.equals(record.order.cid)) onOffer(record)
  }

  /** Checks whether a peer has shown on its current connection that it keeps a name. */
  keeps(peerId: string, { order }: NameRecord): boolean {
    return this.#peers.get(peerId)?.names.has(idOfName(order)) === true
  }

  /** Lists the connected peers that keep a name. */
  peersOf(record: NameRecord): string[] {
    return [...this.#peers.keys()].filter((peerId) => this.keeps(peerId, record))
  }

  /** Forgets a peer that has disconnected. */
  forget(peerId: string): void {
    this.#peers.delete(peerId)
  }

  async #adopt(peerId: string, order: CopyOrder): Promise<void> {
    this.#stateOf(peerId).names.add(idOfName(order))
    await this.#components.adopt(order)
  }

  #stateOf(peerId: string) {
    const state = this.#peers.get(peerId) ?? { names: new Set(), limit: new Limit(CALLS_PER_PEER) }
    this.#peers.set(peerId, state)
    return state
  }
}
