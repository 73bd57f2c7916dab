/** Connects to nodes, for a program that is no node. Listens nowhere, has a new identity, and joins no DHT. */
import './host/polyfill.js'
import type { Connection, Libp2p, Stream } from '@libp2p/interface'
import { createLibp2p } from 'libp2p'
import { DpsError } from '../base/index.js'
import { parseMultiaddr, withPeer } from './host/address.js'
import { AddressRace, type RaceComponents } from './host/address-race.js'
import { LanDiscovery } from './host/lan.js'
import type { Liveness } from './host/liveness.js'
import { NetworkMonitor } from './host/monitor.js'
import { nodeNoise } from './host/noise.js'
import { hangUp } from './host/reserved.js'
import { nodeTcp } from './host/tcp.js'
import { nodeYamux } from './host/yamux.js'
import { openStreamOn } from './peer-format.js'
import { dialThrough } from './relay/relay.js'

const STREAMS_MAX = 256
/** The time limit for one address. Callers usually give up earlier. */
const ATTEMPT_MS = 15_000
/** The shortest interval between mDNS queries that RFC 6762 allows. */
const QUERY_MS = 1_000

interface DialerServices extends Record<string, unknown> {
  connector: RaceComponents
}

/** A connection to a peer that has proved its id. */
export class PeerConnection {
  readonly connection: Connection
  readonly #liveness: Liveness

  constructor(connection: Connection, liveness: Liveness) {
    this.connection = connection
    this.#liveness = liveness
  }

  /** Bytes received on the connection. Counted before decryption, so it also grows while a large frame is arriving. */
  get receivedBytes(): number {
    return this.#liveness.receivedBytes(this.connection)
  }

  openStream(protocol: string, signal?: AbortSignal): Promise<Stream> {
    const options = { maxOutboundStreams: STREAMS_MAX, ...(signal && { signal }) }
    return openStreamOn(this.connection, protocol, options)
  }

  /** Waits a second at most. Never rejects. */
  close(): Promise<void> {
    return hangUp(this.connection, new DpsError('CANCELLED', 'the connection is not needed'))
  }
}

export class Dialer {
  readonly #libp2p: Libp2p<DialerServices>
  readonly #monitor = new NetworkMonitor()

  private constructor(libp2p: Libp2p<DialerServices>) {
    this.#libp2p = libp2p
    this.#monitor.start(libp2p)
  }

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
   * Opens a new connection at the first address that answers.
   *
   * @param addrs multiaddrs without the peer id, the most promising one first
   * @throws like {@link AddressRace.winner}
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

  /** Connects to a member through another one, which acts as a relay. */
  async dialThrough(
    relay: PeerConnection,
    peerId: string,
    signal: AbortSignal,
  ): Promise<PeerConnection> {
    const { upgrader } = this.#libp2p.services.connector
    return this.#checked(peerId, await dialThrough(relay.connection, peerId, upgrader, signal))
  }

  /**
   * Asks the local network for nodes each second, and answers no queries itself. Anybody on the network can send these
   * responses, so they prove nothing.
   *
   * @param onNode gets TCP multiaddrs of the local network, without the peer id
   * @returns the function that ends the search
   */
  searchLan(onNode: (peerId: string, addrs: string[]) => void): () => void {
    const isTcp = (addr: string) => addr.includes('/tcp/')
    const onPeer = (peerId: string, addrs: string[]) => onNode(peerId, addrs.filter(isTcp))
    const discovery = new LanDiscovery({ intervalMs: QUERY_MS, onPeer })
    void discovery.use(this.#monitor.refresh())
    return () => void discovery.stop()
  }

  async close(): Promise<void> {
    this.#monitor.stop()
    await this.#libp2p.stop()
  }

  #checked(peerId: string, connection: Connection): PeerConnection {
    if (connection.remotePeer.toString() === peerId) {
      return new PeerConnection(connection, this.#monitor.liveness)
    }
    const error = new DpsError('UNAVAILABLE', 'another node answers at its address')
    connection.abort(error)
    throw error
  }
}
