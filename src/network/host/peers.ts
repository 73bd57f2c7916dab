/** Describes connected peers, and resolves a name or id prefix that the user typed to a peer. */
import type { Connection, Stream } from '@libp2p/interface'
import { byteStream } from '@libp2p/utils'
import type { Multiaddr } from '@multiformats/multiaddr'
import { type AbortOptions, type Clock, DpsError } from '../../base/index.js'
import type { Metrics } from '../../observability/index.js'
import { isLoopback } from '../../parsing/index.js'
import { isPeerId, isRelayed, withoutPeer, withPeer } from '../addresses/multiaddrs.js'
import { nameOfAgent } from './agent.js'

export interface ConnectedPeer {
  peerId: string
  /** The remote address of the oldest connection, including the peer id. */
  addr: string
  direction: 'inbound' | 'outbound'
  /** Set if `addr` may be the result of hole punching, and so can't be dialled again. */
  isPunched?: boolean
  connections: number
  streams: number
  connectedAtMs: number
  /**
   * The most recently measured round-trip time. It is briefly absent after the connection opens.
   */
  latencyMs?: number
  /** The agent string that the peer reported: `dps-node/0.5.0 …`. */
  agent?: string
  /** The node name that the peer reported. Any peer can claim any name. */
  name?: string
}

/** Information about a connected peer, which is discarded when the peer disconnects. */
export interface PeerFacts {
  agent?: string
  latencyMs?: number
  /** The listen addresses that the peer reported. */
  listenAddrs?: Multiaddr[]
  /** The addresses to use when referring other peers to this one. See {@link referralAddrs}. */
  referral?: ReferralAddrs
  /** Resolves when the peer has identified itself or has taken too long. Set if someone waits. */
  identified?: Promise<void>
  onIdentified?: () => void
}

/**
 * The addresses, without the peer id, that are given to other peers when they are referred to a
 * connected peer.
 */
export interface ReferralAddrs {
  /** Whether the peer is connected through loopback. */
  isLocal: boolean
  /** The addresses for requesters on this machine. All other requesters get `remote`. */
  local: string[]
  remote: string[]
}

const PREFIX_CHARS_MIN = 6
const PING_BYTES = 32
const REFERRAL_ADDRS_MAX = 4

/**
 * Selects a few of a peer's addresses for use in referrals, preferring those with the IP address
 * that the peer is connected from, and then those at its relays.
 */
export function referralAddrs(
  listenAddrs: readonly Multiaddr[],
  connectedFrom: Multiaddr,
): ReferralAddrs {
  const ipOf = (addr: Multiaddr) => addr.getComponents()[0]?.value ?? ''
  // A relayed peer is never local, wherever its relay is.
  const ip = isRelayed(connectedFrom) ? '' : ipOf(connectedFrom)
  const rankOf = (addr: Multiaddr) => (isRelayed(addr) ? 1 : ipOf(addr) === ip ? 0 : 2)
  const ranked = listenAddrs.toSorted((a, b) => rankOf(a) - rankOf(b))
  const best = (addrs: Multiaddr[]) => addrs.slice(0, REFERRAL_ADDRS_MAX).map(withoutPeer)
  const remote = best(ranked.filter((addr) => !isLoopback(ipOf(addr))))
  return { isLocal: isLoopback(ip), local: isLoopback(ip) ? best(ranked) : remote, remote }
}

/**
 * Summarizes a peer's connections and reported details. The address, direction and connection time
 * are those of the oldest connection.
 */
export function describePeer(
  peerId: string,
  connections: readonly Connection[],
  facts: PeerFacts = {},
): ConnectedPeer {
  const oldest = connections.reduce((a, b) => (a.timeline.open <= b.timeline.open ? a : b))
  // libp2p measures repeatedly, but only in whole milliseconds.
  const latencyMs = oldest.rtt || facts.latencyMs
  const name = nameOfAgent(facts.agent)
  return {
    peerId,
    addr: withPeer(withoutPeer(oldest.remoteAddr), peerId),
    direction: oldest.direction,
    connections: connections.length,
    streams: connections.reduce((sum, { streams }) => sum + streams.length, 0),
    connectedAtMs: oldest.timeline.open,
    ...(latencyMs === undefined ? {} : { latencyMs }),
    ...(facts.agent === undefined ? {} : { agent: facts.agent }),
    ...(name === undefined ? {} : { name }),
  }
}

/**
 * Finds a peer in `names` (peer id → node name) by its id, an id prefix or its name. Any peer can
 * claim any name, so a non-member that matches by name is ignored if a cluster member also matches.
 * @throws DpsError with the same codes as `Host.resolvePeer`
 */
export function matchPeer(
  prefixOrName: string,
  names: ReadonlyMap<string, string | undefined>,
  isMember: (peerId: string) => boolean = () => false,
): string {
  if (isPeerId(prefixOrName)) return prefixOrName
  const long = prefixOrName.length >= PREFIX_CHARS_MIN
  const byId = (peerId: string) => long && peerId.startsWith(prefixOrName)
  const all = [...names].filter(([peerId, name]) => name === prefixOrName || byId(peerId))
  const hasMember = all.some(([peerId]) => isMember(peerId))
  const matches = all.filter(([peerId]) => !hasMember || isMember(peerId) || byId(peerId))
  const [first] = matches
  if (first !== undefined && matches.length === 1) return first[0]
  if (first !== undefined) {
    const list = matches.map(([peerId, name]) => (name ? `${peerId} (${name})` : peerId))
    throw new DpsError(
      'INVALID_ARGUMENT',
      `${prefixOrName} matches several peers: ${list.sort().join(', ')}`,
      { hint: 'use a longer prefix of the peer id' },
    )
  }
  if (!long) {
    throw new DpsError(
      'INVALID_ARGUMENT',
      `no known peer is named ${prefixOrName}; a peer id prefix needs at least 6 characters`,
    )
  }
  throw new DpsError('NOT_FOUND', `no known peer matches ${prefixOrName}`, {
    hint: 'list the connected peers with: dps-node swarm peers',
  })
}

/**
 * Sends one ping on a stream of libp2p's ping protocol and returns the round-trip time in
 * milliseconds.
 */
export async function roundTrip(
  stream: Stream,
  clock: Clock,
  options: AbortOptions = {},
): Promise<number> {
  const bytes = byteStream(stream)
  const sent = crypto.getRandomValues(new Uint8Array(PING_BYTES))
  const startMs = clock.monotonicMs()
  await bytes.write(sent, options)
  const echo = await bytes.read({ bytes: PING_BYTES, ...options })
  const latencyMs = clock.monotonicMs() - startMs
  if (Buffer.compare(echo.subarray(), sent) !== 0) {
    throw new DpsError('UNAVAILABLE', 'the ping response does not match the request')
  }
  return latencyMs
}

/** Registers the gauges for the number of connected peers and known peers. */
export function registerPeerMetrics(
  metrics: Metrics | undefined,
  counts: { connected(): number; known(): number },
): void {
  metrics?.gauge({
    name: 'dps_network_peers',
    help: 'Connected peers.',
    collect: (gauge) => gauge.set(counts.connected()),
  })
  metrics?.gauge({
    name: 'dps_network_known_peers',
    help: 'Peers remembered across restarts.',
    collect: (gauge) => gauge.set(counts.known()),
  })
}
