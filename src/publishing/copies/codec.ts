/** Signs, encodes and validates the messages of `protos/dps/exchange/v1/copies.proto`. */
import type { CID } from 'multiformats/cid'
import { DpsError, decodeMessage, wireBytes } from '../../base/index.js'
import { cidOf, cidOfBytes, digestOf, sha256 } from '../../content/index.js'
import { type Challenge, decodeChallenge, encodeChallenge } from '../../healing/index.js'
import { isSignedBy } from '../../signed-history/index.js'
import {
  CheckCopyReply,
  CheckCopyRequest,
  ListOrdersReply,
  ListOrdersRequest,
  Order,
  ResolveNameReply,
  ResolveNameRequest,
  SignedOrder,
} from '../../wire/exchange/copies.js'

/** Maximum number of copies in an order. */
export const COPIES_MAX = 100
/** Maximum number of ranges in one challenge. Each makes the holder read a whole chunk. */
export const CHALLENGE_RANGES = 8
/** Peers of 0.5.0 reject larger orders too. */
const ORDER_BYTES_MAX = 512
/** The method that asks a peer for the newest order of a name. */
export const RESOLVE_NAME = 'resolve-name'
/** The method that asks a peer for the caller's own orders. */
export const LIST_ORDERS = 'list-orders'
/** Number of orders on a full page. With `ORDER_BYTES_MAX`, it fits into the header of a call. */
export const LISTED_ORDERS_MAX = 100
const PEER_ID = /^[1-9A-HJ-NP-Za-km-z]{32,64}$/
const STATES = ['accepts', 'fetching', 'holds'] as const

/** What a publisher orders. See the message `Order` for the meaning of the fields. */
export interface OrderTerms {
  cid: CID
  publisher: string
  sequence: number
  copies: number
  sizeBytes: number
  expiresAtMs: number
  isTtl: boolean
  isEnded?: boolean
  label?: string
  publishedAtMs?: number
  version?: number
  decisionsMs?: number[]
  namedPeers?: Uint8Array | undefined
  otherPeers?: Uint8Array | undefined
}

/** Identifies a publication whose CID can change. */
export interface PublicationName {
  /** The publisher's peer id. */
  publisher: string
  /** The label with the name's secret. See `joinLabel`. */
  label: string
}

/** An order whose signature has been verified. */
export interface CopyOrder extends OrderTerms {
  /** The encoded `SignedOrder`. */
  bytes: Uint8Array
  /**
   * When a person asked for these terms on this machine. It is not signed, so an order that a peer has
   * shown never has it.
   */
  decidedAtMs?: number | undefined
}

/** A peer's response to a check. */
export interface CopyAnswer {
  state: (typeof STATES)[number]
  /** The peer's own order, if it is newer than the one that it was shown. */
  order?: CopyOrder | undefined
  /** An encoded `ProveReply`, if it holds a copy. */
  proofs?: Uint8Array
  /** Bytes that it would still store for this publisher, if it accepts a copy. */
  freeBytes?: number
  /** The other holders that have proven a copy to it, if it holds one and the publisher asks. */
  witnessed?: { peerId: string; ageMs: number }[]
}

/** Checks whether a text has the form of a peer id. */
export function isPeerId(text: string): boolean {
  return PEER_ID.test(text)
}

/** Returns the key under which the peers that know a name announce it in the DHT. */
export function nameKey({ publisher, label }: PublicationName): CID {
  return cidOf('chunk', sha256(Buffer.from(`dps-name:${publisher}:${label}`)))
}

/** Returns the name of which an order is a version. */
export function nameOf({ publisher, label = '' }: CopyOrder): PublicationName {
  return { publisher, label }
}

/** Signs an order with the publisher's Ed25519 key. */
export async function signOrder(
  terms: OrderTerms,
  sign: (bytes: Uint8Array) => Uint8Array | Promise<Uint8Array>,
): Promise<CopyOrder> {
  const { cid, namedPeers = new Uint8Array(), otherPeers = new Uint8Array() } = terms
  const order = Order.encode({
    ...terms,
    cid: wireBytes(cid.bytes),
    namedPeers: wireBytes(namedPeers),
    otherPeers: wireBytes(otherPeers),
  })
  const signature = wireBytes(await sign(Buffer.from(signedText(order))))
  return { ...terms, bytes: SignedOrder.encode({ order: wireBytes(order), signature }) }
}

/**
 * Decodes a `SignedOrder` and verifies its signature.
 *
 * @throws INVALID_ARGUMENT if it is malformed, or was not signed by its publisher
 */
export function decodeOrder(received: Uint8Array): CopyOrder {
  if (received.length > ORDER_BYTES_MAX) throw bad('it is too large')
  // The order outlives the network buffers.
  const bytes = new Uint8Array(received)
  const { order, signature } = decodeMessage('order', () => SignedOrder.decode(bytes))
  const { cid, ...terms } = decodeMessage('order', () => Order.decode(order))
  if (!isSignedBy(signedText(order), { signer: terms.publisher, signature }))
    throw bad('its publisher has not signed it')
  const numbers = [terms.sequence, terms.sizeBytes, terms.expiresAtMs, terms.publishedAtMs]
  if (terms.copies > COPIES_MAX || !numbers.every(Number.isSafeInteger))
    throw bad('a number is too large')
  return { ...terms, cid: cidOfBytes(cid), bytes }
}

/**
 * Decodes a `SignedOrder` and verifies that it is a version of this name.
 *
 * @throws INVALID_ARGUMENT if it is invalid, or belongs to another name
 */
export function decodeOrderOf(name: PublicationName, received: Uint8Array): CopyOrder {
  const order = decodeOrder(received)
  if (order.label && order.label === name.label && order.publisher === name.publisher) return order
  throw bad('it belongs to another name')
}

/** The prefix keeps the signature from being valid for anything else that the key signs. */
function signedText(order: Uint8Array): string {
  return `dps-copy-order:${Buffer.from(order).toString('hex')}`
}

/** Encodes a `check-copy` request. */
export function encodeCheck(order: CopyOrder, challenge: Challenge, firstCopies = 0): Uint8Array {
  return CheckCopyRequest.encode({
    firstCopies,
    order: wireBytes(order.bytes),
    challenge: wireBytes(encodeChallenge(challenge)),
  })
}

/**
 * Decodes a `check-copy` request.
 *
 * @throws INVALID_ARGUMENT if the order or the challenge is invalid
 */
export function decodeCheck(bytes: Uint8Array): {
  order: CopyOrder
  challenge: Challenge
  firstCopies: number
} {
  const wire = decodeMessage('check-copy request', () => CheckCopyRequest.decode(bytes))
  const challenge = decodeChallenge(wire.challenge)
  if (challenge.ranges.length > CHALLENGE_RANGES) throw bad('its challenge has too many ranges')
  return { order: decodeOrder(wire.order), challenge, firstCopies: wire.firstCopies }
}

/** Encodes the response to a `check-copy` request. */
export function encodeAnswer({
  state,
  order,
  proofs,
  freeBytes = 0,
  witnessed = [],
}: CopyAnswer): Uint8Array {
  return CheckCopyReply.encode({
    state: STATES.indexOf(state),
    freeBytes,
    witnessed: witnessed.slice(0, COPIES_MAX),
    ...(order && { order: wireBytes(order.bytes) }),
    ...(proofs && { proofs: wireBytes(proofs) }),
  })
}

/**
 * Decodes the response to a `check-copy` request.
 *
 * @throws INVALID_ARGUMENT if it is malformed, or has an invalid order
 */
export function decodeAnswer(bytes: Uint8Array): CopyAnswer {
  const wire = decodeMessage('check-copy reply', () =>
    CheckCopyReply.decode(bytes, { limits: { witnessed: COPIES_MAX } }),
  )
  const state = STATES[wire.state]
  if (state === undefined) throw bad('the reply has an unknown state')
  if (!wire.witnessed.every(({ peerId }) => isPeerId(peerId)))
    throw bad('the reply has an invalid peer id')
  return { ...wire, state, order: wire.order.length > 0 ? decodeOrder(wire.order) : undefined }
}

/**
 * Encodes a `resolve-name` request.
 *
 * @param order the caller's order, if it keeps the name
 */
export function encodeNameRequest(
  { publisher, label = '' }: Pick<OrderTerms, 'publisher' | 'label'>,
  order?: CopyOrder,
): Uint8Array {
  return ResolveNameRequest.encode({
    publisher,
    label,
    ...(order && { order: wireBytes(order.bytes) }),
  })
}

/** Encodes a `resolve-name` request that reveals only the name's key, as a provider record does. */
export function encodeNameQuery(name: PublicationName, caller: string): Uint8Array {
  const [key, proof] = [digestOf(nameKey(name)), proofOf(name, caller)]
  return ResolveNameRequest.encode({ key: wireBytes(key), proof: wireBytes(proof) })
}

function proofOf({ publisher, label }: PublicationName, caller: string): Uint8Array {
  return sha256(Buffer.from(`dps-name-proof:${caller}:${publisher}:${label}`))
}

/**
 * Decodes a `resolve-name` request. Returns undefined if it has only a key, and either the caller or
 * `nameAt` doesn't know the name.
 *
 * @throws INVALID_ARGUMENT if it is malformed, or its order is invalid or belongs to another name
 */
export function decodeNameRequest(
  bytes: Uint8Array,
  { caller, nameAt }: { caller: string; nameAt(key: Uint8Array): PublicationName | undefined },
): { name: PublicationName; order?: CopyOrder } | undefined {
  const { order, key, proof, ...name } = decodeMessage('resolve-name request', () =>
    ResolveNameRequest.decode(bytes),
  )
  if (key.length === 0)
    return { name, ...(order.length > 0 && { order: decodeOrderOf(name, order) }) }
  const known = nameAt(key)
  return known && Buffer.compare(proofOf(known, caller), proof) === 0 ? { name: known } : undefined
}

/**
 * Encodes the response to a `resolve-name` request.
 *
 * @param served the order of the version whose content this peer serves
 */
export function encodeNameReply(order: CopyOrder | undefined, served?: CopyOrder): Uint8Array {
  return ResolveNameReply.encode({
    ...(order && { order: wireBytes(order.bytes) }),
    ...(served && { servedOrder: wireBytes(served.bytes) }),
  })
}

/**
 * Decodes the response to a `resolve-name` request. Returns undefined if the peer has no order.
 *
 * @throws INVALID_ARGUMENT if it is malformed, or its order is invalid or belongs to another name
 */
export function decodeNameReply(name: PublicationName, bytes: Uint8Array): CopyOrder | undefined {
  const { order } = decodeMessage('resolve-name reply', () => ResolveNameReply.decode(bytes))
  return order.length > 0 ? decodeOrderOf(name, order) : undefined
}

/** Like {@link decodeNameReply}, but returns the order of the version that the peer serves. */
export function decodeServedOrder(name: PublicationName, bytes: Uint8Array): CopyOrder | undefined {
  const { servedOrder } = decodeMessage('resolve-name reply', () => ResolveNameReply.decode(bytes))
  return servedOrder.length > 0 ? decodeOrderOf(name, servedOrder) : undefined
}

/** Encodes a `list-orders` request for the page after a key. */
export function encodeListRequest(after: string): Uint8Array {
  return ListOrdersRequest.encode({ after })
}

/**
 * Decodes a `list-orders` request.
 *
 * @throws INVALID_ARGUMENT if it is malformed
 */
export function decodeListRequest(bytes: Uint8Array): string {
  return decodeMessage('list-orders request', () => ListOrdersRequest.decode(bytes)).after
}

/** Encodes the response to a `list-orders` request. */
export function encodeListReply({
  orders,
  next,
}: {
  orders: CopyOrder[]
  next: string
}): Uint8Array {
  return ListOrdersReply.encode({ orders: orders.map(({ bytes }) => wireBytes(bytes)), next })
}

/**
 * Decodes the response to a `list-orders` request.
 *
 * @throws INVALID_ARGUMENT if it is malformed, or has too many orders or an invalid one
 */
export function decodeListReply(bytes: Uint8Array): { orders: CopyOrder[]; next: string } {
  const { orders, next } = decodeMessage('list-orders reply', () =>
    ListOrdersReply.decode(bytes, { limits: { orders: LISTED_ORDERS_MAX } }),
  )
  return { orders: orders.map(decodeOrder), next }
}

function bad(what: string): DpsError {
  return new DpsError('INVALID_ARGUMENT', `order for copies: ${what}`)
}
