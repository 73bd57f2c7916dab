/**
 * Lets a provider send each chunk only once to a group of fetchers. It remembers who has asked for a chunk, and refers later
 * requests to those peers, like a BitTorrent tracker that knows every piece.
 *
 * The fetchers of a chunk form a binary tree in the order of their requests. So none of them uploads it more than twice, and
 * no two wait for each other. See docs/decisions/0164-fetchers-help-each-other.md.
 */
import { LRUCache } from 'lru-cache'
import { type Digest, digestKey } from '../content/index.js'
import type { PeerAddress, ShareTerms } from './codec.js'

/** Pairs of a chunk and a fetcher that are remembered. They take about 10 MB. */
const ENTRIES_MAX = 100_000
const FETCHERS_PER_CHUNK_MAX = 256

/** Returns the multiaddrs at which `asker` may reach `peer`. Empty if that peer is not connected to this one. */
export type AddrsFor = (peer: string, asker: string) => string[]

/** The fetchers of recently requested chunks. */
export class Referrals {
  readonly #addrsFor: AddrsFor
  /** Peer ids in the order of their first requests, by the key of the chunk's digest. */
  readonly #fetchers = new LRUCache<string, readonly string[]>({
    maxSize: ENTRIES_MAX,
    sizeCalculation: (peers) => peers.length + 1,
  })

  constructor(addrsFor: AddrsFor) {
    this.#addrsFor = addrsFor
  }

  /**
   * Records that a peer fetches a chunk and will offer it.
   *
   * @returns the earlier fetcher that it should ask, or undefined if this provider must send the chunk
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

  /** Forgets a request that this provider has failed to answer. */
  withdraw(digest: Digest, peer: string): void {
    const key = digestKey(digest)
    const others = this.#fetchers.get(key)?.filter((each) => each !== peer)
    if (others !== undefined) this.#fetchers.set(key, others)
  }
}
