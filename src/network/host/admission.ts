/**
 * Decides which connections a node accepts, and which one it closes when there are too many.
 *
 * Peer ids cost nothing, so an attacker could fill any fixed number of places. For this reason a
 * new connection is accepted and replaces an old one. The address with the most connections loses
 * one first, because attackers have few addresses.
 */
import type { Socket } from 'node:net'
import type { Connection, ConnectionGater, MultiaddrConnection } from '@libp2p/interface'
import type { Multiaddr } from '@multiformats/multiaddr'
import { DpsError } from '../../base/index.js'
import { networkOf } from '../../parsing/index.js'
import { type InterfaceAddress, isNearby } from './interfaces.js'
import type { InboundLimiter } from './limits.js'
import { hangUp, isDataStream } from './reserved.js'

export interface AdmissionComponents {
  limiter: InboundLimiter
  connections(): Connection[]
  /**
   * Whether the connection belongs to a cluster member or to a peer that the user connected to.
   * Such connections are never closed for others.
   */
  isKept(connection: Connection): boolean
  /** Present if the IPv6 listener is meant only for the local network, and for the members of the cluster. */
  localIpv6?: {
    interfaces(): readonly InterfaceAddress[]
    isMember(peerId: string): boolean
    hasOtherMembers(): boolean
  }
}

export interface AdmissionInit {
  /** Incoming and outgoing connections together. @default 300 */
  maxConnections?: number
  /**
   * Connections of one peer. It needs two for data, and two more while both sides dial at once.
   * @default 8
   */
  maxConnectionsPerPeer?: number
  /** Incoming connections that have not completed their handshake. @default 30 */
  maxPendingInbound?: number
}

/** All handshakes from outside count as one address, so that they can't displace those of the local network. */
const OUTSIDE = 'outside'

export class ConnectionAdmission {
  /** While true, there are no new connections in either direction. */
  isClosed = false
  readonly #parts: AdmissionComponents
  readonly #maxConnections: number
  readonly #maxConnectionsPerPeer: number
  readonly #maxPendingInbound: number
  /**
   * Incoming connections during their handshake, the oldest first, each with the key of its
   * address.
   */
  readonly #pending = new Map<MultiaddrConnection, string>()

  constructor(parts: AdmissionComponents, init: AdmissionInit) {
    this.#parts = parts
    this.#maxConnections = init.maxConnections ?? 300
    this.#maxConnectionsPerPeer = init.maxConnectionsPerPeer ?? 8
    this.#maxPendingInbound = init.maxPendingInbound ?? 30
  }

  /** libp2p asks this object before, during and after each handshake. */
  get gater(): ConnectionGater {
    const { limiter, connections, localIpv6 } = this.#parts
    return {
      // libp2p's default refuses private addresses in browsers only. Here all addresses are
      // allowed.
      denyDialMultiaddr: () => this.isClosed,
      // Hole punching dials without the check above.
      denyOutboundConnection: () => this.isClosed,
      denyInboundConnection: (connection) => {
        if (this.isClosed) return true
        const isOutside = this.#isFromOutside(connection)
        // Only the handshake can show that the peer is a member. Without members, it needn't even begin.
        if (isOutside && !localIpv6?.hasOtherMembers()) return true
        const host = hostOf(connection.remoteAddr)
        if (!limiter.admit(host)) return true
        this.#begin(connection, isOutside ? OUTSIDE : networkOf(host))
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

  /** Closes the least useful connection if the new one exceeds the limit. */
  opened(connection: Connection): void {
    const others = this.#parts.connections().filter(({ id }) => id !== connection.id)
    const victim = leastUseful(connection, others, this.#maxConnections, this.#parts.isKept)
    if (victim === undefined) return
    void hangUp(
      victim,
      new DpsError('RESOURCE_EXHAUSTED', 'closed to make space for a new connection'),
    )
  }

  /** Whether a socket has reached the IPv6 listener for the local network from somewhere else. */
  #isFromOutside(connection: MultiaddrConnection): boolean {
    const { localIpv6 } = this.#parts
    // A relayed connection has no socket. Its relay has already checked the peer.
    const { socket } = connection as { socket?: Socket }
    if (localIpv6 === undefined || socket === undefined) return false
    const remote = hostOf(connection.remoteAddr)
    if (!remote.includes(':') || isNearby(remote, [])) return false
    const all = localIpv6.interfaces()
    const reached = all.find(({ address }) => address === socket.localAddress)?.name
    const subnets = all.filter(({ name }) => name === reached)
    return !isNearby(remote, subnets)
  }

  #begin(connection: MultiaddrConnection, key: string): void {
    if (this.#pending.size >= this.#maxPendingInbound) {
      const most = largestGroup([...this.#pending], ([, key]) => key)
      most[0]?.[0].abort(new DpsError('RESOURCE_EXHAUSTED', 'too many handshakes at once'))
    }
    this.#pending.set(connection, key)
    connection.addEventListener('close', () => this.#pending.delete(connection), { once: true })
  }
}

/**
 * Returns the connection to close because of `fresh`, or nothing if there is space for all.
 * @param others the connections that existed before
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
  // One address may have at most half of the connections.
  if (fresh.direction === 'inbound' && same.length >= Math.ceil(maxConnections / 2)) {
    const crowd = same.filter(isStranger)
    if (crowd.length > 0 && isStranger(fresh)) return oldestIdle(crowd)
  }
  if (open.length < maxConnections) return undefined
  const strangers = open.filter(isStranger)
  if (strangers.length === 0) return isStranger(fresh) ? fresh : undefined
  // Incoming and outgoing connections can't displace each other completely, because the larger
  // group loses one.
  const direction = largestGroup(strangers, (one) => one.direction)
  return oldestIdle(largestGroup(direction, keyOf))
}

/**
 * Returns the oldest connection that carries none of this program's streams, or else the oldest
 * one.
 */
function oldestIdle(connections: readonly Connection[]): Connection | undefined {
  const idle = connections.filter(({ streams }) => !streams.some(isDataStream))
  const candidates = idle.length > 0 ? idle : [...connections]
  return candidates.sort((a, b) => a.timeline.open - b.timeline.open)[0]
}

/** Returns the items with the most frequent key, in their order. */
function largestGroup<T>(items: readonly T[], keyOf: (item: T) => string): T[] {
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

function hostOf(addr: Multiaddr): string {
  return addr.getComponents().find(({ name }) => name !== 'ip6zone')?.value ?? ''
}
