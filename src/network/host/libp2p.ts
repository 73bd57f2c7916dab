/** Configures libp2p for this program, with the reason for each setting. */

import '../workarounds/polyfill.js'
import { identify, identifyPush } from '@libp2p/identify'
import type { ComponentLogger, ConnectionGater, Libp2p, PrivateKey } from '@libp2p/interface'
import type { KadDHT } from '@libp2p/kad-dht'
import { type Ping, ping } from '@libp2p/ping'
import { type Multiaddr, multiaddr } from '@multiformats/multiaddr'
import { createLibp2p } from 'libp2p'
import { withoutPeer, withPeer } from '../addresses/multiaddrs.js'
import { acceptLegacyPeerRecords, chooseAgentPerPeer } from '../workarounds/identify.js'
import { nodeNoise } from '../workarounds/noise.js'
import { limitPeerStore } from '../workarounds/peer-store.js'
import { nodeTcp } from '../workarounds/tcp.js'
import { nodeYamux } from '../workarounds/yamux.js'
import { PUBLIC_AGENT } from './agent.js'
import { type Connector, connector } from './connector.js'
import { swarmDht } from './dht.js'
import { type DialQueueInit, raceAddresses } from './dial-queue.js'
import type { Transports } from './quic.js'
import type { HostStore } from './store.js'

/**
 * The protocol id of this program's own DHT. A separate id keeps peers of other systems out of its
 * routing tables.
 */
const KAD_PROTOCOL = '/dps/kad/1.0.0'
/** The protocol id of the DHT for nodes that only connect to members of their cluster. */
const MEMBERS_KAD_PROTOCOL = '/dps/kad-members/1.0.0'
/** Returns the DHT protocol id for a host with the given settings. */
export function kadProtocolOf({
  kadProtocol,
  membersOnly = false,
}: {
  kadProtocol?: string
  membersOnly?: boolean
}): string {
  return kadProtocol ?? (membersOnly ? MEMBERS_KAD_PROTOCOL : KAD_PROTOCOL)
}

/** The id of the standard ping protocol, which all libp2p nodes support. */
export const PING_PROTOCOL = '/ipfs/ping/1.0.0'

export interface DpsServices extends Record<string, unknown> {
  dht: KadDHT
  ping: Ping
  identify: unknown
  identifyPush: unknown
  connector: Connector
}
export type DpsLibp2p = Libp2p<DpsServices>

export interface Libp2pSettings extends Transports {
  privateKey: PrivateKey
  /** The DHT database. If undefined, the host acts only as a DHT client. */
  store: HostStore | undefined
  logger: ComponentLogger
  /** Returns the agent string for a peer that asks for it. */
  agentFor(peerId: string): string
  dialTimeoutMs: number
  addressAgeMs: number
  kadProtocol: string
  /** Checks whether a peer may participate in the DHT. */
  dhtAdmits(peerId: string): boolean
  gater: ConnectionGater
  lanAddrsOf: DialQueueInit['lanAddrsOf']
  /**
   * Returns the addresses to advertise to other peers, without the peer id.
   *
   * @param bound the addresses of the listeners
   * @param announced those of `announce` that this host can use
   */
  advertise(bound: Multiaddr[], announced: string[]): string[]
}

/**
 * Creates a libp2p instance with this program's transports, limits and services. The instance is
 * not started.
 */
export async function createLibp2pNode(settings: Libp2pSettings): Promise<DpsLibp2p> {
  // libp2p omits public addresses until several other peers have confirmed them, which never
  // happens in a small cluster.
  const announceFilter = (confirmed: Multiaddr[]): Multiaddr[] => {
    const announced = settings.announce.length > 0 ? confirmed.map(withoutPeer) : []
    return settings
      .advertise(node.services.connector.listenAddrs(), announced)
      .map((addr) => multiaddr(withPeer(addr, node.peerId.toString())))
  }
  const node: DpsLibp2p = await createLibp2p<DpsServices>({
    start: false,
    privateKey: settings.privateKey,
    ...(settings.store && { datastore: settings.store }),
    logger: settings.logger,
    nodeInfo: { userAgent: PUBLIC_AGENT },
    addresses: { listen: [...settings.listen], announce: [...settings.announce], announceFilter },
    transports: [nodeTcp(), ...(settings.quic ? [settings.quic] : [])],
    connectionEncrypters: [nodeNoise()],
    streamMuxers: [nodeYamux()],
    connectionManager: {
      // `ConnectionAdmission` enforces the limits and chooses which connection to evict for a new
      // one.
      maxConnections: Number.POSITIVE_INFINITY,
      maxIncomingPendingConnections: Number.POSITIVE_INFINITY,
      inboundConnectionThreshold: Number.POSITIVE_INFINITY,
      dialTimeout: settings.dialTimeoutMs,
      inboundUpgradeTimeout: settings.dialTimeoutMs,
      // `Redialler` handles reconnection, because libp2p gives up after a few attempts.
      reconnectRetries: 0,
    },
    // These pings only measure latency. They are delayed during bulk transfers, so `Liveness`
    // decides which connections are dead.
    connectionMonitor: { abortConnectionOnPingFailure: false, pingInterval: 5 * 60_000 },
    connectionGater: settings.gater,
    peerStore: { maxAddressAge: settings.addressAgeMs, maxPeerAge: settings.addressAgeMs },
    services: {
      identify: identify({ maxInboundStreams: 4, maxOutboundStreams: 4 }),
      identifyPush: identifyPush({ maxInboundStreams: 4, maxOutboundStreams: 4 }),
      ping: ping({ maxInboundStreams: 8, maxOutboundStreams: 8 }),
      connector,
      dht: swarmDht(settings.kadProtocol, settings.dhtAdmits, settings.store === undefined),
    },
  })
  limitPeerStore(node.peerStore)
  acceptLegacyPeerRecords(node.services)
  chooseAgentPerPeer(node.services.identify, settings.agentFor)
  const { dialTimeoutMs: attemptMs, lanAddrsOf } = settings
  raceAddresses(node, node.services.connector, { attemptMs, lanAddrsOf })
  return node
}
