/**
 * Lets a program that is not a node connect to nodes. The dialer does not listen on any address or
 * join the DHT, and it uses a newly generated identity.
 */
import './workarounds/polyfill.js'
import type { Connection, Libp2p, Stream } from '@libp2p/interface'
import { createLibp2p } from 'libp2p'
import { DpsError } from '../base/index.js'
import { parseMultiaddr, withPeer } from './addresses/multiaddrs.js'
import { AddressRace, type RaceComponents } from './host/address-race.js'
import { LanDiscovery } from './host/lan.js'
import type { Liveness } from './host/liveness.js'
import { NetworkMonitor } from './host/monitor.js'
import { hangUp } from './host/reserved.js'
import { openStreamOn } from './peer-format.js'
import { dialThrough } from './relay/relay.js'
import { nodeNoise } from './workarounds/noise.js'
import { nodeTcp } from './workarounds/tcp.js'
import { nodeYamux } from './workarounds/yamux.js'

const STREAMS_MAX = 256
/** Timeout for dialling a single address. Callers usually give up sooner. */
const ATTEMPT_MS = 15_000
/** The shortest interval between mDNS queries that RFC 6762 allows. */
const QUERY_MS = 1_000

interface DialerServices extends Record<string, unknown> {
  connector: RaceComponents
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
      addresses: { listen: [] },
      transports: [nodeTcp()],
      connectionEncrypters: [nodeNoise()],
      streamMuxers: [nodeYamux()],
      connectionMonitor: { enabled: false },
      services: {
        connector: ({ upgrader, transportManager }) => ({ upgrader, transportManager }),
      },
    })
    return new Dialer(libp2p)
  }

  /**
   * Opens a new connection to a peer, using whichever address responds first.
   *
   * @param addrs multiaddrs without the peer id, in order of preference
   * @throws the same errors as {@link AddressRace.winner}
   */
  async dial(
    peerId: string,
    addrs: readonly string[],
    signal: AbortSignal,
  ): Promise<PeerConnection> {
    const { connector } = this.#libp2p.services
    const targets = addrs.map((addr) => parseMultiaddr(withPeer(addr, peerId)))
    const race = new AddressRace(connector, { signal, attemptMs: ATTEMPT_MS })
    race.add(targets)
    return this.#checked(peerId, await race.winner)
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
