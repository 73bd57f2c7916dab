/**
 * Makes libp2p's dial queue race the addresses of a peer, instead of trying them in turn. Every dial of a node passes
 * through this queue, including those of the DHT. The queue still limits the number of dials, and lets concurrent
 * dials to one peer share a connection.
 */
import {
  type Address,
  type Connection,
  isPeerId,
  type Libp2p,
  type PeerId,
} from '@libp2p/interface'
import type { Multiaddr } from '@multiformats/multiaddr'
import { isLoopback } from '../../parsing/index.js'
import { peerIdOf } from './address.js'
import { AddressRace, type RaceComponents } from './address-race.js'
import {
  type InterfaceAddress,
  ipOf,
  isInSubnet,
  isLinkLocal,
  readInterfaces,
} from './interfaces.js'
import { isQuic } from './quic.js'

/** The private members of libp2p's `DialQueue` that are used or replaced here. */
interface Libp2pDialQueue {
  dial(target: PeerId | Multiaddr | Multiaddr[], options: unknown): Promise<Connection>
  /** Runs one job. A dial that joins the job adds its addresses to `multiaddrs`. */
  dialPeer(
    job: { peerId?: PeerId; multiaddrs: Set<string> },
    signal: AbortSignal,
  ): Promise<Connection>
  /**
   * Resolves names, appends the peer id, and drops what no transport supports or the gater denies. If `addrs` is empty,
   * it takes those of the peer store, or else asks the DHT. Throws if none are left.
   */
  calculateMultiaddrs(
    peerId: PeerId | undefined,
    addrs: Set<string>,
    options: { signal: AbortSignal },
  ): Promise<Address[]>
}

export interface DialQueueInit {
  /** The time limit for one address. */
  attemptMs: number
  /** Returns the multiaddrs, without the peer id, that the peer has last announced on the local network. */
  lanAddrsOf(peerId: string): readonly string[]
}

/**
 * Replaces the part of the queue that dials one peer. A race includes the addresses that the caller gave, those from
 * mDNS, and those in the peer store. It reads them again whenever another dial joins it or the peer store learns a new
 * address, so a dial that hangs on outdated addresses doesn't delay one that knows better.
 */
export function raceAddresses(
  node: Libp2p,
  components: RaceComponents & { connectionManager: unknown },
  { attemptMs, lanAddrsOf }: DialQueueInit,
): void {
  const { dialQueue: queue } = components.connectionManager as { dialQueue: Libp2pDialQueue }
  /** For each peer with a running race, the function that adds its current addresses. */
  const refills = new Map<string, () => void>()

  const dial = queue.dial.bind(queue)
  queue.dial = (target, options) => {
    const peer = isPeerId(target) ? target.toString() : peerIdOf([target].flat()[0])
    const refill = refills.get(peer ?? '')
    const connection = dial(target, options)
    refill?.()
    return connection
  }

  node.addEventListener('peer:update', ({ detail: { peer, previous } }) => {
    if (refills.size === 0) return
    const isNew = ({ multiaddr }: Address) =>
      !previous?.addresses.some((old) => old.multiaddr.equals(multiaddr))
    if (peer.addresses.some(isNew)) refills.get(peer.id.toString())?.()
  })

  queue.dialPeer = async ({ peerId, multiaddrs }, signal) => {
    const peer = peerId?.toString() ?? ''
    const race = new AddressRace(components, { signal, attemptMs })
    const lookups = new AbortController()
    const lookUp = async (mayAskDht: boolean) => {
      const stored = peerId && (await node.peerStore.get(peerId).catch(() => undefined))
      const known = (stored?.addresses ?? []).map(({ multiaddr }) => multiaddr.toString())
      // Strangers can add stored addresses, and a single name that doesn't resolve would fail the lookup of all.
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
    if (peerId !== undefined) refills.set(peer, refill)
    try {
      const connection = await race.winner
      await remember(node, connection)
      return connection
    } finally {
      lookups.abort()
      if (refills.get(peer) === refill) refills.delete(peer)
    }
  }
}

/** Stores the address that has worked, unless it contains the name of an interface, which means nothing to other peers. */
async function remember(node: Libp2p, { remotePeer, remoteAddr }: Connection): Promise<void> {
  if (remoteAddr.toString().startsWith('/ip6zone/')) return
  // The connection is usable even if the disk is full.
  await node.peerStore.merge(remotePeer, { multiaddrs: [remoteAddr] }).catch(() => {})
}

/** Takes one address from each list in turn, so that forged ones from mDNS or the DHT can't keep the caller's waiting. */
function interleaved(lists: readonly Multiaddr[][]): Multiaddr[] {
  const turns = lists.flatMap((list) => list.map((addr, turn) => ({ addr, turn })))
  return turns.sort((a, b) => a.turn - b.turn).map(({ addr }) => addr)
}

/**
 * Sorts addresses by how likely they are to work well: TCP before QUIC; then those in a subnet of this machine, other
 * networks, link-local ones, and last those of this machine itself; then IPv4 before IPv6.
 */
function bestFirst(addrs: Multiaddr[]): Multiaddr[] {
  if (addrs.length < 2) return addrs
  let own: InterfaceAddress[] = []
  try {
    own = readInterfaces()
  } catch {
    // Some sandboxes forbid it. The order is then only less accurate.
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
