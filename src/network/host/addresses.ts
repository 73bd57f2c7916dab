/**
 * Looks up the addresses of other peers. They come from libp2p's peer store, where they expire, and
 * from the list of known peers, which persists across restarts.
 */
import type { PeerStore } from '@libp2p/interface'
import type { Multiaddr } from '@multiformats/multiaddr'
import { type AbortOptions, DpsError } from '../../base/index.js'
import { parseMultiaddr, parsePeerId } from '../addresses/multiaddrs.js'
import type { KnownPeers } from './known-peers.js'

export interface PeerAddressesInit {
  /** This node's own peer id. */
  self: string
  peerStore(): PeerStore
  known: Pick<KnownPeers, 'get'>
}

/**
 * Reads and updates peer addresses in libp2p's peer store, falling back to the list of known peers
 * when they have expired.
 */
export class PeerAddresses {
  readonly #init: PeerAddressesInit

  constructor(init: PeerAddressesInit) {
    this.#init = init
  }

  /** Records addresses that were obtained elsewhere, so that the peer can be dialled by its id. */
  async learn(peerId: string, addrs: readonly string[], options: AbortOptions = {}): Promise<void> {
    const multiaddrs = addrs.map(parseMultiaddr)
    await this.#init.peerStore().merge(parsePeerId(peerId), { multiaddrs }, options)
  }

  /** Returns the known addresses of the peer, without its id. */
  async of(peerId: string, options: AbortOptions = {}): Promise<string[]> {
    try {
      const peer = await this.#init.peerStore().get(parsePeerId(peerId), options)
      return peer.addresses.map(({ multiaddr }) => multiaddr.toString())
    } catch (error) {
      options.signal?.throwIfAborted()
      if (error instanceof DpsError) throw error
      return this.#init.known.get(peerId)?.addrs ?? []
    }
  }

  /**
   * Resets the expiry of a connected peer's addresses. The peer store measures an address's age
   * from when it was first seen and ignores later sightings, so the addresses are removed and added
   * again.
   */
  async renew(peerId: string, listenAddrs: readonly Multiaddr[]): Promise<void> {
    const peerStore = this.#init.peerStore()
    const peer = parsePeerId(peerId)
    const known = await peerStore.get(peer).catch(() => undefined)
    const addresses = known?.addresses ?? []
    await peerStore.patch(peer, { multiaddrs: [] })
    await peerStore.patch(peer, { addresses, multiaddrs: [...listenAddrs] })
  }

  /**
   * Checks whether any address of the peer is known. If the peer store has forgotten a peer that is
   * still in the list of known peers, its addresses are restored.
   */
  async hasAddress(peerId: string): Promise<boolean> {
    if (peerId === this.#init.self) return true
    if (await this.#init.peerStore().has(parsePeerId(peerId))) return true
    const addrs = this.#init.known.get(peerId)?.addrs
    if (addrs === undefined) return false
    await this.learn(peerId, addrs)
    return true
  }
}
