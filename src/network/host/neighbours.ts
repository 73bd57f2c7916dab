/** Connects a node to the peers that mDNS finds, and remembers their addresses for later dials. */
import type { Multiaddr } from '@multiformats/multiaddr'
import { LRUCache } from 'lru-cache'
import type { Fact } from '../../health/index.js'
import type { InterfaceAddress } from '../addresses/interfaces.js'
import { PEER_ADDRS_MAX } from '../workarounds/peer-store.js'
import type { BackgroundWork } from './background.js'
import type { HostInit } from './init.js'
import { LanDiscovery } from './lan.js'
import { addrsOnLink } from './own-addresses.js'

const QUERY_INTERVAL_MS = 10_000
/**
 * Limits on the number of remembered peers and concurrent dials. They are needed because anyone on
 * the network can advertise fake peers.
 */
const NEIGHBOURS_MAX = 512
const DIALS_MAX = 32
/**
 * How long a peer's addresses are used after its last response. This equals the TTL of the mDNS
 * records.
 */
const FORGET_MS = 120_000

export interface NeighboursComponents {
  peerId: string
  /** Returns the addresses of this node's listeners. */
  boundAddrs(): Multiaddr[]
  /** Checks whether the node should connect to this peer now. */
  wants(peerId: string): boolean
  dial(peerId: string): Promise<unknown>
  background: BackgroundWork
}

interface Neighbour {
  /** The peer's multiaddrs, most recently announced first. */
  addrs: string[]
  /** The error message of the most recent failed dial. */
  error?: string | undefined
}

/**
 * Discovers peers on the local network with mDNS, and dials those that the node should be connected
 * to.
 */
export class Neighbours {
  readonly #parts: NeighboursComponents
  readonly #discovery: LanDiscovery
  /**
   * The peers that responded to mDNS queries. They are kept separate from the peer store because
   * their addresses are unverified, and some are valid only on this machine.
   */
  readonly #heard = new LRUCache<string, Neighbour>({ max: NEIGHBOURS_MAX, ttl: FORGET_MS })
  readonly #dialling = new Set<string>()
  #interfaces: readonly InterfaceAddress[] = []

  constructor(parts: NeighboursComponents, init: HostInit) {
    this.#parts = parts
    this.#discovery = new LanDiscovery({
      intervalMs: init.mdnsIntervalMs ?? QUERY_INTERVAL_MS,
      self: {
        peerId: parts.peerId,
        addrsOn: (link) => addrsOnLink(link, this.#interfaces, parts.boundAddrs(), init),
      },
      onPeer: (peerId, addrs) => this.#found(peerId, addrs),
    })
  }

  /** Starts discovery on the given interfaces, or restarts it after they have changed. */
  use(interfaces: readonly InterfaceAddress[]): Promise<void> {
    this.#interfaces = interfaces
    return this.#discovery.use(interfaces)
  }

  /** Stops mDNS discovery permanently and closes its sockets. */
  stop(): Promise<void> {
    return this.#discovery.stop()
  }

  /** Returns the multiaddrs, without the peer id, that the peer has recently announced. */
  addrsOf(peerId: string): readonly string[] {
    return this.#heard.get(peerId)?.addrs ?? []
  }

  /** Describes, in one line, which interfaces mDNS queries and how many peers have responded. */
  describe(): string {
    const heard = [...this.#heard.values()]
    const error = heard.find((neighbour) => neighbour.error !== undefined)?.error
    const count = heard.length === 1 ? '1 peer' : `${heard.length || 'no'} peers`
    return `mDNS on ${this.#discovery.describe()}: ${count} responded${error ? ` (${error})` : ''}`
  }

  /** Reports whether mDNS fails on every interface. */
  facts(): Fact[] {
    if (!this.#discovery.isBroken) return []
    return [{ code: 'discovery-failed', detail: this.#discovery.describe() }]
  }

  #found(peerId: string, addrs: readonly string[]): void {
    const neighbour = this.#heard.get(peerId) ?? { addrs: [] }
    const hasNews = addrs.some((addr) => !neighbour.addrs.includes(addr))
    neighbour.addrs = [...new Set([...addrs, ...neighbour.addrs])].slice(0, PEER_ADDRS_MAX)
    this.#heard.set(peerId, neighbour)
    if (!this.#parts.wants(peerId)) return
    // A second dial joins the one in progress and adds the new addresses to it.
    if (this.#dialling.has(peerId) ? !hasNews : this.#dialling.size >= DIALS_MAX) return
    this.#parts.background.run(this.#dial(peerId, neighbour))
  }

  async #dial(peerId: string, neighbour: Neighbour): Promise<void> {
    this.#dialling.add(peerId)
    try {
      await this.#parts.dial(peerId)
      neighbour.error = undefined
    } catch (error) {
      neighbour.error = (error as Error).message
      throw error
    } finally {
      this.#dialling.delete(peerId)
    }
  }
}
