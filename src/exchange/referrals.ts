/**
 * Lets a provider send each chunk only once to a group of fetchers. The provider remembers which
 * peers have requested a chunk and refers later requests to them, like a BitTorrent tracker that
 * tracks individual pieces.
 *
 * The fetchers of a chunk form a binary tree in request order, so no fetcher uploads the chunk more
 * than twice and no two fetchers wait for each other. See
 * docs/decisions/0164-fetchers-help-each-other.md.
 */
import { LRUCache } from 'lru-cache'
import { type Digest, digestKey } from '../content/index.js'
import type { PeerAddress, ShareTerms } from './codec.js'

/** Maximum number of (chunk, fetcher) pairs to remember. A full table uses about 10 MB. */
const ENTRIES_MAX = 100_000
const FETCHERS_PER_CHUNK_MAX = 256

/**
 * Returns the multiaddrs at which `asker` may be able to reach `peer`, or an empty array if `peer`
 * is not connected to this node.
 */
export type AddrsFor = (peer: string, asker: string) => string[]

/**
 * Tracks which peers recently requested each chunk, so that later requests can be referred to them.
 */
export class Referrals {
  readonly #addrsFor: AddrsFor
  /**
   * The ids of each chunk's fetchers in order of their first request, keyed by the chunk's digest.
   */
  readonly #fetchers = new LRUCache<string, readonly string[]>({
    maxSize: ENTRIES_MAX,
    sizeCalculation: (peers) => peers.length + 1,
  })

  constructor(addrsFor: AddrsFor) {
    this.#addrsFor = addrsFor
  }

  /**
   * Records that a peer is fetching a chunk and will offer it to others.
   *
   * @returns the earlier fetcher that the peer should ask, or undefined if this node must send the
   *   chunk itself
   */
  refer(digest: Digest, peer: string, { insists, avoid }: ShareTerms): PeerAddress | undefined {
    const key = digestKey(digest)
    const known = this.#fetchers.get(key) ?? []
    const position = known.indexOf(peer)
    const earlier = (position === -1 ? known : known.slice(0, position))
      .map((peerId) => ({ peerId, addrs: this.#addrsFor(peerId, peer) }))
      .filter(({ addrs }) => addrs.length > 0)
    if (position === -1) {
      const peers = [...earlier.map(({ peerId }) => peerId), peer]
      this.#fetchers.set(key, peers.slice(-FETCHERS_PER_CHUNK_MAX))
    }
    if (insists) return undefined
    const usable = earlier.filter(({ peerId }) => !avoid.includes(peerId))
    return usable[(usable.length - 1) >> 1]
  }

  /** Removes a peer from a chunk's list of fetchers after this node failed to send it the chunk. */
  withdraw(digest: Digest, peer: string): void {
    const key = digestKey(digest)
    const others = this.#fetchers.get(key)?.filter((each) => each !== peer)
    if (others !== undefined) this.#fetchers.set(key, others)
  }
}
