/** Configures libp2p for this program, with the reason for each setting. */

import './polyfill.js'
import { identify, identifyPush } from '@libp2p/identify'
import type {
  ComponentLogger,
  Connection,
  ConnectionGater,
  Libp2p,
  MultiaddrConnection,
  PrivateKey,
  Upgrader,
  UpgraderOptions,
} from '@libp2p/interface'
import type { KadDHT } from '@libp2p/kad-dht'
import { type Ping, ping } from '@libp2p/ping'
import { type Multiaddr, multiaddr } from '@multiformats/multiaddr'
import { createLibp2p } from 'libp2p'
import { withPeer } from './address.js'
import type { RaceComponents } from './address-race.js'
import { swarmDht } from './dht.js'
import { type DialQueueInit, raceAddresses } from './dial-queue.js'
import { nodeNoise } from './noise.js'
import { limitPeerStore } from './peer-store.js'
import { withMembers } from './proxy.js'
import type { Transports } from './quic.js'
import type { HostStore } from './store.js'
import { nodeTcp } from './tcp.js'
import { nodeYamux } from './yamux.js'

/** A DHT of our own. Peers of other systems never enter its routing tables. */
const KAD_PROTOCOL = '/dps/kad/1.0.0'
/** The DHT of nodes that talk only to the members of their cluster. */
const MEMBERS_KAD_PROTOCOL = '/dps/kad-members/1.0.0'
/** The protocol of the DHT in which a host with these settings takes part. */
export function kadProtocolOf({
  kadProtocol,
  membersOnly = false,
}: {
  kadProtocol?: string
  membersOnly?: boolean
}): string {
  return kadProtocol ?? (membersOnly ? MEMBERS_KAD_PROTOCOL : KAD_PROTOCOL)
}

/** The ping protocol that all libp2p nodes speak. */
export const PING_PROTOCOL = '/ipfs/ping/1.0.0'

export interface DpsServices extends Record<string, unknown> {
  dht: KadDHT
  ping: Ping
  identify: unknown
  identifyPush: unknown
  /** Parts of libp2p that its interface doesn't show. */
  connector: {
    /** Turns any stream of bytes into a connection. */
    upgrader: Upgrader
    transportManager: RaceComponents['transportManager']
    connectionManager: unknown
    /** All addresses on which this node listens, with its peer id. */
    listenAddrs(): Multiaddr[]
    /** Dials without libp2p's queue, which would join another dial to the same peer. */
    dialAtOnce(
      addr: Multiaddr,
      options: { signal: AbortSignal; initiator: boolean; localPort: number | undefined },
    ): Promise<Connection>
  }
}
export type DpsLibp2p = Libp2p<DpsServices>

export interface Libp2pSettings extends Transports {
  privateKey: PrivateKey
  /** Without it, the host is only a client of the DHT. */
  store: HostStore | undefined
  logger: ComponentLogger
  /** Public addresses that the node has found itself, without its peer id. */
  foundAddrs(): readonly string[]
  agent: string
  dialTimeoutMs: number
  addressAgeMs: number
  kadProtocol: string
  /** Whether a peer may take part in the DHT. */
  dhtAdmits(peerId: string): boolean
  gater: ConnectionGater
  lanAddrsOf: DialQueueInit['lanAddrsOf']
  /** Chooses which addresses of the listeners other peers are told. */
  publish(bound: Multiaddr[]): Multiaddr[]
}

export async function createLibp2pNode(settings: Libp2pSettings): Promise<DpsLibp2p> {
  // libp2p leaves out public addresses until several strangers have confirmed them, which never
  // happens in a small cluster.
  const announceFilter = (confirmed: Multiaddr[]): Multiaddr[] => {
    if (settings.announce.length > 0) return confirmed
    const listening = settings.publish(node.services.connector.listenAddrs())
    const found = settings.foundAddrs().map((addr) => withPeer(addr, node.peerId.toString()))
    if (found.length === 0) return listening
    return [...new Set([...found, ...listening.map(String)])].map((addr) => multiaddr(addr))
  }
  const node: DpsLibp2p = await createLibp2p<DpsServices>({
    start: false,
    privateKey: settings.privateKey,
    ...(settings.store && { datastore: settings.store }),
    logger: settings.logger,
    nodeInfo: { userAgent: settings.agent },
    addresses: { listen: [...settings.listen], announce: [...settings.announce], announceFilter },
    transports: [nodeTcp(), ...(settings.quic ? [settings.quic] : [])],
    connectionEncrypters: [nodeNoise()],
    streamMuxers: [nodeYamux()],
    connectionManager: {
      // `Admission` enforces the limits, and chooses which connection makes room for a new one.
      maxConnections: Number.POSITIVE_INFINITY,
      maxIncomingPendingConnections: Number.POSITIVE_INFINITY,
      inboundConnectionThreshold: Number.POSITIVE_INFINITY,
      dialTimeout: settings.dialTimeoutMs,
      inboundUpgradeTimeout: settings.dialTimeoutMs,
      // `Redialler` reconnects, because libp2p gives up after some attempts.
      reconnectRetries: 0,
    },
    // These pings only measure the latency. They are late during bulk transfers, so `Liveness` decides which
    // connections are dead.
    connectionMonitor: { abortConnectionOnPingFailure: false, pingInterval: 5 * 60_000 },
    connectionGater: settings.gater,
    peerStore: { maxAddressAge: settings.addressAgeMs, maxPeerAge: settings.addressAgeMs },
    services: {
      identify: identify({ maxInboundStreams: 4, maxOutboundStreams: 4 }),
      identifyPush: identifyPush({ maxInboundStreams: 4, maxOutboundStreams: 4 }),
      ping: ping({ maxInboundStreams: 8, maxOutboundStreams: 8 }),
      connector: ({ peerId, transportManager, upgrader, connectionManager }) => ({
        upgrader,
        transportManager,
        connectionManager,
        dialAtOnce: (addr, options) => {
          // With `initiator: false`, libp2p still lets yamux play the client, unless the direction
          // of the socket is changed too.
          const upgradeOutbound = (socket: MultiaddrConnection, settings: UpgraderOptions) => {
            if (!options.initiator) socket.direction = 'inbound'
            return upgrader.upgradeOutbound(socket, settings)
          }
          const transport = transportManager.dialTransportForMultiaddr(addr)!
          return transport.dial(addr, {
            ...options,
            upgrader: withMembers(upgrader, { upgradeOutbound }),
          })
        },
        listenAddrs: () =>
          transportManager.getAddrs().map((addr) => addr.encapsulate(`/p2p/${peerId}`)),
      }),
      dht: swarmDht(settings.kadProtocol, settings.dhtAdmits, settings.store === undefined),
    },
  })
  limitPeerStore(node.peerStore)
  const { dialTimeoutMs: attemptMs, lanAddrsOf } = settings
  raceAddresses(node, node.services.connector, { attemptMs, lanAddrsOf })
  return node
}
