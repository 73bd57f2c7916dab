/**
 * Lets a program that is not a node connect to nodes. The dialer does not listen on any address or
 * join the DHT, and it uses a newly generated identity.
 */
import './workarounds/polyfill.js'
import { type Identify, identify } from '@libp2p/identify'
import type { Connection, Libp2p, Stream } from '@libp2p/interface'
import { createLibp2p } from 'libp2p'
import { DpsError } from '../base/index.js'
import { relayIn, relayName } from '../parsing/index.js'
import { parseMultiaddr, withPeer } from './addresses/multiaddrs.js'
import { type DialRoute, firstRoute } from './first-route.js'
import { AddressRace } from './host/address-race.js'
import { PUBLIC_AGENT } from './host/agent.js'
import { type Connector, connector } from './host/connector.js'
import { LanDiscovery } from './host/lan.js'
import type { Liveness } from './host/liveness.js'
import { NetworkMonitor } from './host/monitor.js'
import { hangUp } from './host/reserved.js'
import { HolePuncher } from './nat/hole-punch.js'
import { openStreamOn } from './peer-format.js'
import { dialCircuit, dialThrough, relaysIn } from './relay/dial.js'
import { nodeNoise } from './workarounds/noise.js'
import { nodeTcp } from './workarounds/tcp.js'
import { nodeYamux } from './workarounds/yamux.js'

const IDENTIFY_PROTOCOL = '/ipfs/id/1.0.0'
const STREAMS_MAX = 256
/** Timeout for dialling a single address. Callers usually give up sooner. */
const ATTEMPT_MS = 15_000
/** The shortest interval between mDNS queries that RFC 6762 allows. */
const QUERY_MS = 1_000

interface DialerServices extends Record<string, unknown> {
  connector: Connector
  identify: Identify
}

/** A connection to a peer whose id has been authenticated. */
export class PeerConnection {
  readonly connection: Connection
  readonly #liveness: Liveness

  constructor(connection: Connection, liveness: Liveness) {
    this.connection = connection
    this.#liveness = liveness
  }

  /**
   * Number of bytes received on the connection. They are counted before decryption, so the count
   * also grows while a large frame is still arriving.
   */
  get receivedBytes(): number {
    return this.#liveness.receivedBytes(this.connection)
  }

  /** The name of the relay that the connection leads through. Undefined if it is direct. */
  get relayName(): string | undefined {
    const relay = relayIn(this.connection.remoteAddr.toString())
    return relay && relayName(relay)
  }

  /** Opens a new stream for `protocol` on this connection. */
  openStream(protocol: string, signal?: AbortSignal): Promise<Stream> {
    const options = { maxOutboundStreams: STREAMS_MAX, ...(signal && { signal }) }
    return openStreamOn(this.connection, protocol, options)
  }

  /** Closes the connection, waiting at most one second. Never rejects. */
  close(): Promise<void> {
    return hangUp(this.connection, new DpsError('CANCELLED', 'the connection is no longer needed'))
  }
}

/**
 * An outbound-only libp2p host that connects to nodes over TCP, either directly or through a relay.
 */
export class Dialer {
  readonly #libp2p: Libp2p<DialerServices>
  readonly #monitor = new NetworkMonitor()

  private constructor(libp2p: Libp2p<DialerServices>) {
    this.#libp2p = libp2p
    this.#monitor.start(libp2p)
  }

  /** Creates and starts a dialer with a new random identity. The caller must close it. */
  static async create(): Promise<Dialer> {
    const libp2p = await createLibp2p<DialerServices>({
      nodeInfo: { userAgent: PUBLIC_AGENT },
      addresses: { listen: [] },
      transports: [nodeTcp()],
      connectionEncrypters: [nodeNoise()],
      streamMuxers: [nodeYamux()],
      connectionMonitor: { enabled: false },
      services: { connector, identify: identify({ runOnConnectionOpen: false }) },
    })
    // It only asks a relay for its public address. Nodes would store each identity that responds.
    await libp2p.unhandle(IDENTIFY_PROTOCOL)
    return new Dialer(libp2p)
  }

  /**
   * Opens a new connection to a peer, using whichever address responds first. Its relays are tried
   * after its direct addresses have had a head start.
   *
   * @param addrs multiaddrs without the peer id, in order of preference
   * @throws the error of its last relay, or else the same errors as {@link AddressRace.winner}
   */
  async dial(
    peerId: string,
    addrs: readonly string[],
    signal: AbortSignal,
  ): Promise<PeerConnection> {
    const { connector } = this.#libp2p.services
    const targets = addrs
      .filter((addr) => relayIn(addr) === undefined)
      .map((addr) => parseMultiaddr(withPeer(addr, peerId)))
    const direct: DialRoute = (signal) => {
      const race = new AddressRace(connector, { signal, attemptMs: ATTEMPT_MS })
      race.add(targets)
      return race.winner
    }
    const relayed = relaysIn(addrs).map(
      (relay): DialRoute =>
        (signal) =>
          dialCircuit(connector, relay, peerId, signal),
    )
    const onLate = (late: Connection) => late.abort(new DpsError('CANCELLED', 'it was too slow'))
    const connection = await firstRoute([direct, ...relayed], signal, { onLate }).catch(
      ({ errors }: AggregateError) => Promise.reject(errors.at(-1)),
    )
    return this.#checked(peerId, connection)
  }

  /**
   * Opens a direct connection to the peer of a relayed one, by hole punching. The peer must know this
   * dialer as a device.
   *
   * @throws if the routers don't allow it, possibly only when the signal aborts
   */
  async punch({ connection }: PeerConnection, signal: AbortSignal): Promise<PeerConnection> {
    const { connector, identify } = this.#libp2p.services
    const connections = () => this.#libp2p.getConnections()
    const relayId = relayIn(connection.remoteAddr.toString())?.peerId
    const hop = connections().findLast(({ remotePeer }) => remotePeer.toString() === relayId)
    if (hop === undefined) throw new DpsError('UNAVAILABLE', 'the connection is not relayed')
    const never = () => false
    const puncher = new HolePuncher({
      connections,
      connector: () => connector,
      isMember: never,
      mayAsk: never,
    })
    puncher.identified(await identify.identify(hop, { signal }))
    return this.#checked(connection.remotePeer.toString(), await puncher.begin(connection, signal))
  }

  /** Connects to a cluster member through another member that acts as a relay. */
  async dialThrough(
    relay: PeerConnection,
    peerId: string,
    signal: AbortSignal,
  ): Promise<PeerConnection> {
    const { upgrader } = this.#libp2p.services.connector
    return this.#checked(peerId, await dialThrough(relay.connection, peerId, upgrader, signal))
  }

  /**
   * Searches the local network for nodes by sending an mDNS query every second. The dialer does not
   * respond to queries itself. The results are unauthenticated, because anyone on the network can
   * send responses.
   *
   * @param onNode called with each node's TCP multiaddrs on the local network, without the peer id
   * @returns a function that stops the search
   */
  searchLan(onNode: (peerId: string, addrs: string[]) => void): () => void {
    const isTcp = (addr: string) => addr.includes('/tcp/')
    const onPeer = (peerId: string, addrs: string[]) => onNode(peerId, addrs.filter(isTcp))
    const discovery = new LanDiscovery({ intervalMs: QUERY_MS, onPeer })
    void discovery.use(this.#monitor.refresh())
    return () => void discovery.stop()
  }

  /** Stops the dialer and closes all of its connections. */
  async close(): Promise<void> {
    this.#monitor.stop()
    await this.#libp2p.stop()
  }

  #checked(peerId: string, connection: Connection): PeerConnection {
    if (connection.remotePeer.toString() === peerId) {
      return new PeerConnection(connection, this.#monitor.liveness)
    }
    const error = new DpsError('UNAVAILABLE', 'a different node responded at that address')
    connection.abort(error)
    throw error
  }
}
