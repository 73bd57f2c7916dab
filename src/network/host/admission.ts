/**
 * Decides which connections a node accepts, and which one it evicts when there are too many.
 *
 * Anyone can create peer ids for free, so an attacker could fill any fixed number of slots. A new
 * connection is therefore accepted and replaces an old one. The IP address with the most
 * connections loses one first, because attackers have few addresses.
 */

import type { Connection, ConnectionGater, MultiaddrConnection } from '@libp2p/interface'
import type { Multiaddr } from '@multiformats/multiaddr'
import { DpsError } from '../../base/index.js'
import { networkOf } from '../../parsing/index.js'
import { type InterfaceAddress, isNearby } from '../addresses/interfaces.js'
import { isRelayed } from '../addresses/multiaddrs.js'
import { socketOf } from '../workarounds/internals.js'
import type { InboundLimiter } from './limits.js'
import { hangUp, isDataStream } from './reserved.js'

export interface AdmissionComponents {
  limiter: InboundLimiter
  connections(): Connection[]
  /**
   * Checks whether the connection belongs to a cluster member or to a peer that the user explicitly
   * connected to. Such connections are never evicted.
   */
  isKept(connection: Connection): boolean
  /**
   * If set, the IPv6 listener only accepts connections from the local network and from cluster
   * members.
   */
  localIpv6?: {
    interfaces(): readonly InterfaceAddress[]
    isMember(peerId: string): boolean
    hasOtherMembers(): boolean
  }
}

export interface AdmissionInit {
  /**
   * Maximum total number of incoming and outgoing connections.
   * @default 300
   */
  maxConnections?: number
  /**
   * Maximum number of connections per peer. A peer needs two for data, and two more while both
   * sides are dialling at the same time.
   * @default 8
   */
  maxConnectionsPerPeer?: number
  /**
   * Maximum number of incoming connections that have not completed their handshake.
   * @default 30
   */
  maxPendingInbound?: number
}

/**
 * The key under which all handshakes from outside the local network are grouped, so that they can't
 * displace local handshakes.
 */
const OUTSIDE = 'outside'
/**
 * The key and the limit of relayed handshakes. They can't be told apart by address, so there is space
 * for all that the relays admit, beside the limit of the others.
 */
const RELAYED = 'relayed'
const RELAYED_PENDING_MAX = 512

/**
 * Enforces the host's connection limits by rejecting incoming connections and evicting existing
 * ones.
 */
export class ConnectionAdmission {
  /** While true, all new incoming and outgoing connections are rejected. */
  isClosed = false
  readonly #parts: AdmissionComponents
  readonly #maxConnections: number
  readonly #maxConnectionsPerPeer: number
  readonly #maxPendingInbound: number
  /**
   * Incoming connections that are still in their handshake, oldest first, each mapped to the key of
   * its address.
   */
  readonly #pending = new Map<MultiaddrConnection, string>()

  constructor(parts: AdmissionComponents, init: AdmissionInit) {
    this.#parts = parts
    this.#maxConnections = init.maxConnections ?? 300
    this.#maxConnectionsPerPeer = init.maxConnectionsPerPeer ?? 8
    this.#maxPendingInbound = init.maxPendingInbound ?? 30
  }

  /** The connection gater that libp2p consults before, during and after each handshake. */
  get gater(): ConnectionGater {
    const { limiter, connections, localIpv6 } = this.#parts
    return {
      // libp2p's default only rejects private addresses in browsers. Here, all addresses are
      // allowed.
      denyDialMultiaddr: () => this.isClosed,
      // Hole punching dials without the check above.
      denyOutboundConnection: () => this.isClosed,
      denyInboundConnection: (connection) => {
        if (this.isClosed) return true
        const isOutside = this.#isFromOutside(connection)
        // Only the handshake can prove that the peer is a member. If the cluster has no other
        // members, reject the connection right away.
        if (isOutside && !localIpv6?.hasOtherMembers()) return true
        const host = hostOf(connection.remoteAddr)
        // The callers of a relay share its address, so only the relay can limit each of them.
        if (isRelayed(connection.remoteAddr)) this.#begin(connection, RELAYED)
        else if (!limiter.admit(host)) return true
        else this.#begin(connection, isOutside ? OUTSIDE : networkOf(host))
        return false
      },
      denyInboundEncryptedConnection: (peerId, connection) => {
        if (this.#isFromOutside(connection) && !localIpv6?.isMember(peerId.toString())) return true
        const own = connections().filter(({ remotePeer }) => remotePeer.equals(peerId))
        return own.length >= this.#maxConnectionsPerPeer
      },
      denyInboundUpgradedConnection: (_peerId, connection) => {
        this.#pending.delete(connection)
        return false
      },
    }
  }

  /**
   * Handles a newly opened connection by evicting the least useful connection if the limit is now
   * exceeded.
   */
  opened(connection: Connection): void {
    const others = this.#parts.connections().filter(({ id }) => id !== connection.id)
    const victim = leastUseful(connection, others, this.#maxConnections, this.#parts.isKept)
    if (victim === undefined) return
    void hangUp(
      victim,
      new DpsError('RESOURCE_EXHAUSTED', 'closed to make space for a new connection'),
    )
  }

  /**
   * Checks whether a connection reached the local-only IPv6 listener from outside the local
   * network.
   */
  #isFromOutside(connection: MultiaddrConnection): boolean {
    const { localIpv6 } = this.#parts
    // A relayed connection has no socket. It comes from a member, or from a relay that an admin chose.
    const socket = socketOf(connection)
    if (localIpv6 === undefined || socket === undefined) return false
    const remote = hostOf(connection.remoteAddr)
    if (!remote.includes(':') || isNearby(remote, [])) return false
    const all = localIpv6.interfaces()
    const reached = all.find(({ address }) => address === socket.localAddress)?.name
    const subnets = all.filter(({ name }) => name === reached)
    return !isNearby(remote, subnets)
  }

  #begin(connection: MultiaddrConnection, key: string): void {
    const rivals = [...this.#pending].filter(([, each]) => (each === RELAYED) === (key === RELAYED))
    if (rivals.length >= (key === RELAYED ? RELAYED_PENDING_MAX : this.#maxPendingInbound)) {
      const most = largestGroup(rivals, ([, key]) => key)
      most[0]?.[0].abort(new DpsError('RESOURCE_EXHAUSTED', 'too many concurrent handshakes'))
    }
    this.#pending.set(connection, key)
    connection.addEventListener('close', () => this.#pending.delete(connection), { once: true })
  }
}

/**
 * Chooses the connection to close in order to make space for `fresh`. Returns undefined if no limit
 * is exceeded.
 * @param others the connections that existed before `fresh`
 */
export function leastUseful(
  fresh: Connection,
  others: readonly Connection[],
  maxConnections: number,
  isKept: (connection: Connection) => boolean,
): Connection | undefined {
  const open = others.filter(({ status }) => status === 'open')
  const isStranger = (connection: Connection) => !isKept(connection)
  const key = keyOf(fresh)
  const same = open.filter((one) => one.direction === 'inbound' && keyOf(one) === key)
  // A single IP address may hold at most half of all connections.
  if (fresh.direction === 'inbound' && same.length >= Math.ceil(maxConnections / 2)) {
    const crowd = same.filter(isStranger)
    if (crowd.length > 0 && isStranger(fresh)) return oldestIdle(crowd)
  }
  if (open.length < maxConnections) return undefined
  const strangers = open.filter(isStranger)
  if (strangers.length === 0) return isStranger(fresh) ? fresh : undefined
  // Evict from the direction with more connections, so that incoming and outgoing connections can't
  // completely displace each other.
  const direction = largestGroup(strangers, (one) => one.direction)
  return oldestIdle(largestGroup(direction, keyOf))
}

/**
 * Returns the oldest connection that carries no application streams, or the oldest connection
 * overall if none is idle.
 */
function oldestIdle(connections: readonly Connection[]): Connection | undefined {
  const idle = connections.filter(({ streams }) => !streams.some(isDataStream))
  const candidates = idle.length > 0 ? idle : [...connections]
  return candidates.sort((a, b) => a.timeline.open - b.timeline.open)[0]
}

/** Returns the items that share the most frequent key, in their original order. */
export function largestGroup<T>(items: readonly T[], keyOf: (item: T) => string): T[] {
  const groups = new Map<string, T[]>()
  for (const item of items) {
    const group = groups.get(keyOf(item))
    if (group === undefined) groups.set(keyOf(item), [item])
    else group.push(item)
  }
  return [...groups.values()].reduce((a, b) => (b.length > a.length ? b : a), [])
}

function keyOf({ remoteAddr }: Connection): string {
  return networkOf(hostOf(remoteAddr))
}

/** Returns the IP address or host name in a multiaddr. For a relayed one, that is the relay's. */
export function hostOf(addr: Multiaddr): string {
  return addr.getComponents().find(({ name }) => name !== 'ip6zone')?.value ?? ''
}
