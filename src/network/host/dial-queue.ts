/**
 * Patches libp2p's dial queue to race a peer's addresses instead of trying them one after another.
 * All of a node's dials go through this queue, including those of the DHT. The queue still limits
 * the number of concurrent dials, and lets concurrent dials to the same peer share a connection.
 */
import { type Address, type Connection, isPeerId, type Libp2p } from '@libp2p/interface'
import type { Multiaddr } from '@multiformats/multiaddr'
import { isLoopback } from '../../parsing/index.js'
import {
  type InterfaceAddress,
  ipOf,
  isInSubnet,
  isLinkLocal,
  readInterfaces,
} from '../addresses/interfaces.js'
import { peerIdOf } from '../addresses/multiaddrs.js'
import { dialQueueOf } from '../workarounds/dial-queue.js'
import { AddressRace, type RaceComponents } from './address-race.js'
import { isQuic } from './quic.js'

export interface DialQueueInit {
  /** Timeout for dialling a single address. */
  attemptMs: number
  /**
   * Returns the multiaddrs, without the peer id, that the peer most recently announced on the local
   * network.
   */
  lanAddrsOf(peerId: string): readonly string[]
}

/**
 * Replaces the dial queue's per-peer dial with an {@link AddressRace}. The race includes the
 * addresses from the caller, from mDNS and from the peer store. They are read again whenever
 * another dial joins the race or the peer store learns a new address, so that a dial that hangs on
 * stale addresses does not delay one with current addresses.
 */
export function raceAddresses(
  node: Libp2p,
  components: RaceComponents & { connectionManager: unknown },
  { attemptMs, lanAddrsOf }: DialQueueInit,
): void {
  const queue = dialQueueOf(components.connectionManager)
  /** The running races. `refill` adds the peer's current addresses to one. */
  const races = new Set<{ peer: string; refill(): void }>()
  const racesOf = (peer: string | undefined) => [...races].filter((race) => race.peer === peer)

  const dial = queue.dial.bind(queue)
  queue.dial = (target, options) => {
    const peer = isPeerId(target) ? target.toString() : peerIdOf([target].flat()[0])
    const running = racesOf(peer)
    const connection = dial(target, options)
    for (const race of running) race.refill()
    return connection
  }

  node.addEventListener('peer:update', ({ detail: { peer, previous } }) => {
    if (races.size === 0) return
    const isNew = ({ multiaddr }: Address) =>
      !previous?.addresses.some((old) => old.multiaddr.equals(multiaddr))
    if (peer.addresses.some(isNew)) for (const race of racesOf(peer.id.toString())) race.refill()
  })

  queue.dialPeer = async ({ peerId, multiaddrs }, signal) => {
    const peer = peerId?.toString() ?? ''
    const race = new AddressRace(components, { signal, attemptMs })
    const lookups = new AbortController()
    const lookUp = async (mayAskDht: boolean) => {
      const stored = peerId && (await node.peerStore.get(peerId).catch(() => undefined))
      const known = (stored?.addresses ?? []).map(({ multiaddr }) => multiaddr.toString())
      // Skip stored `/dnsaddr/` entries, because untrusted peers can add them and one name that
      // doesn't resolve would fail the whole lookup.
      const direct = known.filter((addr) => !addr.startsWith('/dnsaddr/'))
      const sources = [[...multiaddrs], lanAddrsOf(peer), direct].filter(({ length }) => length > 0)
      if (sources.length === 0 && mayAskDht) sources.push([])
      const lists = await Promise.allSettled(
        sources.map(async (addrs) => {
          const usable = await queue.calculateMultiaddrs(peerId, new Set(addrs), lookups)
          return bestFirst(usable.map(({ multiaddr }) => multiaddr))
        }),
      )
      const found = lists.flatMap((list) => (list.status === 'fulfilled' ? [list.value] : []))
      if (found.length === 0 && lists[0]?.status === 'rejected') throw lists[0].reason
      return interleaved(found)
    }
    // Hundreds of calls may join at once, and one lookup serves them all.
    let pending: Promise<Multiaddr[]> | undefined
    const refill = () => {
      if (pending !== undefined) return
      pending = new Promise((resolve) => setImmediate(resolve)).then(() => {
        pending = undefined
        return lookUp(false)
      })
      race.add(pending)
    }
    race.add(lookUp(true))
    const running = { peer, refill }
    races.add(running)
    try {
      const connection = await race.winner
      await remember(node, connection)
      return connection
    } finally {
      lookups.abort()
      races.delete(running)
    }
  }
}

/**
 * Saves the address of a successful connection in the peer store, unless it contains an interface
 * name, which is meaningless to other peers.
 */
async function remember(node: Libp2p, { remotePeer, remoteAddr }: Connection): Promise<void> {
  if (remoteAddr.toString().startsWith('/ip6zone/')) return
  // The connection is usable even if the disk is full.
  await node.peerStore.merge(remotePeer, { multiaddrs: [remoteAddr] }).catch(() => {})
}

/**
 * Interleaves the address lists, so that forged addresses from mDNS or the DHT can't delay those
 * supplied by the caller.
 */
function interleaved(lists: readonly Multiaddr[][]): Multiaddr[] {
  const turns = lists.flatMap((list) => list.map((addr, turn) => ({ addr, turn })))
  return turns.sort((a, b) => a.turn - b.turn).map(({ addr }) => addr)
}

/**
 * Sorts addresses by how likely they are to work well. TCP comes before QUIC. Within each
 * transport, addresses in one of this machine's subnets come first, then those on other networks,
 * then link-local addresses, and finally this machine's own. IPv4 wins ties over IPv6.
 */
function bestFirst(addrs: Multiaddr[]): Multiaddr[] {
  if (addrs.length < 2) return addrs
  let own: InterfaceAddress[] = []
  try {
    own = readInterfaces()
  } catch {
    // Some sandboxes forbid listing the interfaces, which only makes the order less accurate.
  }
  const distanceOf = (ip: string) => {
    if (isLoopback(ip) || own.some(({ address }) => address === ip)) return 3
    if (isLinkLocal(ip)) return 2
    return own.some((subnet) => isInSubnet(ip, subnet)) ? 0 : 1
  }
  const ranked = addrs.map((addr) => {
    const ip = ipOf(addr)
    const rank = (isQuic(`${addr}`) ? 8 : 0) + 2 * distanceOf(ip) + (ip.includes(':') ? 1 : 0)
    return { addr, rank }
  })
  return ranked.sort((a, b) => a.rank - b.rank).map(({ addr }) => addr)
}
