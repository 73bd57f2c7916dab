/**
 * Decides which peers a publisher has chosen for its copies. No other peer may be shown an order,
 * because its CID lets anyone download the content.
 *
 * An order lists the chosen peers as fingerprints, because peer ids would not fit into its size limit.
 * They are salted with the CID or the label, so only a peer that knows the order can search for an
 * id that matches one.
 */
import { DpsError } from '../../base/index.js'
import { formatCid, sha256 } from '../../content/index.js'
import { isPeerId, type OrderTerms } from './codec.js'
import type { OrderBook } from './order-book.js'

const FINGERPRINT_BYTES = 6
/** With this many fingerprints, an order still fits into its size limit. */
const LISTED_PEERS_MAX = 20

/** The lists of an order. See the message `Order`. */
export type PeerLists = Pick<OrderTerms, 'namedPeers' | 'otherPeers'>
type Publication = Pick<OrderTerms, 'cid' | 'label' | 'publisher' | 'copies'> & PeerLists

/**
 * Checks the peers that a person has named for one publication.
 *
 * @throws INVALID_ARGUMENT if one is not a peer id, or if there are too many
 */
export function checkFriends(peerIds: readonly string[]): void {
  const invalid = peerIds.find((peerId) => !isPeerId(peerId))
  if (invalid !== undefined) {
    throw new DpsError('INVALID_ARGUMENT', `${JSON.stringify(invalid)} is not a peer id`, {
      hint: 'ask your friend for the whole id that this command prints: dps-node id',
    })
  }
  if (peerIds.length > LISTED_PEERS_MAX) {
    throw new DpsError('INVALID_ARGUMENT', `at most ${LISTED_PEERS_MAX} friends can be named`, {
      hint: 'list the others in the setting exchange.friends',
    })
  }
}

/** Checks whether an order has a list of chosen peers, which those of 0.5.0 don't. */
export function hasPeerList({ namedPeers, otherPeers }: PeerLists): boolean {
  return Boolean(namedPeers?.length || otherPeers?.length)
}

/** Checks whether an order lists a peer as chosen. */
export function listsPeer(order: Publication, peerId: string): boolean {
  const listed = [...split(order.namedPeers), ...split(order.otherPeers)]
  return listed.includes(fingerprintOf(order, peerId))
}

/** Returns the list of an order that has these peers. */
export function peerListOf(order: Pick<Publication, 'cid' | 'label'>, peerIds: readonly string[]) {
  return join([...new Set(peerIds)].map((peerId) => fingerprintOf(order, peerId)))
}

export interface ChosenPeersComponents {
  book: Pick<OrderBook, 'get' | 'name'>
  /** Lists the peers that the owner has chosen for all publications, the preferred ones first. */
  friends(): readonly string[]
  peerId: string
}

/** Combines an order's lists with this node's settings and the existing holders. */
export class ChosenPeers {
  readonly #components: ChosenPeersComponents

  constructor(components: ChosenPeersComponents) {
    this.#components = components
  }

  /** Checks whether a peer may be shown an order, and be offered a copy. */
  includes(order: Publication, peerId: string): boolean {
    if (order.publisher !== this.#components.peerId || order.copies === 0)
      return listsPeer(order, peerId) || this.#holders(order).includes(peerId)
    // The settings apply at once, even if the order was signed before they changed.
    const isNamed = split(order.namedPeers).includes(fingerprintOf(order, peerId))
    return isNamed || this.#others(order).includes(peerId)
  }

  /**
   * Returns the `namedPeers` that an order of this node should have now. An order of 0.5.0 gets the
   * holders that the settings don't list, so that they stay chosen if they lose their copy.
   */
  namedPeersOf(order: Publication): Uint8Array | undefined {
    if (hasPeerList(order) || order.copies === 0) return order.namedPeers
    const friends = this.#components.friends()
    const holders = [...new Set(this.#holders(order))].filter((id) => !friends.includes(id))
    return holders.length > 0 ? peerListOf(order, holders.slice(0, LISTED_PEERS_MAX)) : undefined
  }

  /** Returns the `otherPeers` that an order of this node should have now. */
  otherPeersOf(order: Publication): Uint8Array {
    // A withdrawal concerns the peers that were chosen for the copies, and no later friends.
    if (order.copies === 0) return order.otherPeers ?? new Uint8Array()
    const named = split(order.namedPeers)
    const others = new Set(this.#others(order).map((peerId) => fingerprintOf(order, peerId)))
    const unnamed = [...others].filter((fingerprint) => !named.includes(fingerprint))
    return join(unnamed.slice(0, Math.max(0, LISTED_PEERS_MAX - named.length)))
  }

  #others(order: Publication): string[] {
    return [...this.#holders(order).sort(), ...this.#components.friends()]
  }

  /** Lists the peers that have proven a copy, or held the previous version of a name. */
  #holders(order: Publication): string[] {
    const { book } = this.#components
    const proven = [...(book.get(order)?.holders ?? [])].filter(([, atMs]) => atMs > 0)
    return [...proven.map(([peerId]) => peerId), ...(book.name(order)?.friends ?? [])]
  }
}

function fingerprintOf({ cid, label }: Pick<Publication, 'cid' | 'label'>, peerId: string): string {
  const digest = sha256(Buffer.from(`dps-chosen-peer:${peerId}:${label || formatCid(cid)}`))
  return Buffer.from(digest).toString('hex', 0, FINGERPRINT_BYTES)
}

function split(list: Uint8Array = new Uint8Array()): string[] {
  const bytes = Buffer.from(list)
  return Array.from({ length: Math.floor(bytes.length / FINGERPRINT_BYTES) }, (_, i) =>
    bytes.toString('hex', i * FINGERPRINT_BYTES, (i + 1) * FINGERPRINT_BYTES),
  )
}

/** Sorts the fingerprints, so that the same peers always give the same list. */
function join(fingerprints: string[]): Uint8Array {
  return new Uint8Array(Buffer.from(fingerprints.toSorted().join(''), 'hex'))
}
