/** Connects to nodes, for a program that is no node. Listens nowhere, has a new identity, and joins no DHT. */
import './host/polyfill.js'
import type { Connection, Libp2p, Stream, Transport, Upgrader } from '@libp2p/interface'
import { tcp } from '@libp2p/tcp'
import type { AbstractMultiaddrConnection } from '@libp2p/utils'
import type { Multiaddr } from '@multiformats/multiaddr'
import { createLibp2p } from 'libp2p'
import { childController, DpsError, delay } from '../base/index.js'
import { parseMultiaddr, withPeer } from './host/address.js'
import { searchLan } from './host/lan.js'
import { nodeNoise } from './host/noise.js'
import { withMembers } from './host/proxy.js'
import { hangUp } from './host/reserved.js'
import { nodeYamux } from './host/yamux.js'
import { openStreamOn } from './peer-format.js'
import { dialThrough } from './relay/relay.js'

/** Time after which the next address is tried beside the earlier ones (Happy Eyeballs, RFC 8305). */
const NEXT_ADDR_MS = 100
const STREAMS_MAX = 256

interface DialerServices extends Record<string, unknown> {
  connector: { upgrader: Upgrader; transportFor(addr: Multiaddr): Transport | undefined }
}

/** A connection to a peer that has proved its id. */
export class PeerConnection {
  readonly connection: Connection
  readonly #received: { bytes: number }

  constructor(connection: Connection, received: { bytes: number }) {
    this.connection = connection
    this.#received = received
  }

  /** Bytes received on the connection. Counted before decryption, so it also grows while a large frame is arriving. */
  get receivedBytes(): number {
    return this.#received.bytes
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

  private constructor(libp2p: Libp2p<DialerServices>) {
    this.#libp2p = libp2p
  }

  static async create(): Promise<Dialer> {
    const libp2p = await createLibp2p<DialerServices>({
      addresses: { listen: [] },
      transports: [tcp()],
      connectionEncrypters: [nodeNoise()],
      streamMuxers: [nodeYamux()],
      connectionMonitor: { enabled: false },
      services: {
        connector: ({ upgrader, transportManager }) => ({
          upgrader,
          transportFor: (addr) => transportManager.dialTransportForMultiaddr(addr),
        }),
      },
    })
    return new Dialer(libp2p)
  }

  /**
   * Opens a new connection at the first address that answers. libp2p's own queue would wait for each address in turn.
   *
   * @param addrs multiaddrs without the peer id
   * @throws the error of the first address
   */
  async dial(
    peerId: string,
    addrs: readonly string[],
    signal: AbortSignal,
  ): Promise<PeerConnection> {
    const race = childController(signal)
    const attempts: Promise<PeerConnection>[] = []
    let turn: Promise<unknown> = Promise.resolve()
    for (const addr of addrs) {
      const attempt = turn.then(() => this.#dialAt(peerId, addr, race.signal))
      turn = turn.then(() => Promise.race([attempt, delay(NEXT_ADDR_MS, race)])).catch(() => {})
      attempts.push(attempt)
    }
    let winner: PeerConnection | undefined
    try {
      winner = await Promise.any(attempts)
      return winner
    } catch (error) {
      throw (error as AggregateError).errors[0] ?? new DpsError('UNAVAILABLE', 'it has no address')
    } finally {
      race.abort()
      race.dispose()
      for (const attempt of attempts) {
        attempt.then((line) => (line === winner ? undefined : line.close())).catch(() => {})
      }
    }
  }

  /** Connects to a member through another one, which acts as a relay. */
  dialThrough(relay: PeerConnection, peerId: string, signal: AbortSignal): Promise<PeerConnection> {
    return this.#open(peerId, (upgrader) => dialThrough(relay.connection, peerId, upgrader, signal))
  }

  /** See {@link searchLan}. */
  searchLan(onNode: (peerId: string, addrs: string[]) => void): () => void {
    return searchLan(this.#libp2p.logger, onNode)
  }

  async close(): Promise<void> {
    await this.#libp2p.stop()
  }

  async #dialAt(peerId: string, text: string, signal: AbortSignal): Promise<PeerConnection> {
    signal.throwIfAborted()
    const addr = parseMultiaddr(withPeer(text, peerId))
    const transport = this.#libp2p.services.connector.transportFor(addr)
    if (transport === undefined) throw new DpsError('UNAVAILABLE', `${text} is no address of TCP`)
    // The socket keeps the signal, and would be destroyed by an abort that comes after the dial.
    const { signal: own, dispose } = childController(signal)
    const dial = (upgrader: Upgrader) => transport.dial(addr, { upgrader, signal: own })
    return await this.#open(peerId, dial).finally(dispose)
  }

  async #open(peerId: string, dial: (upgrader: Upgrader) => Promise<Connection>) {
    const { upgrader } = this.#libp2p.services.connector
    const received = { bytes: 0 }
    const upgradeOutbound: Upgrader['upgradeOutbound'] = (socket, options) => {
      const raw = socket as AbstractMultiaddrConnection
      const onData = raw.onData.bind(raw)
      raw.onData = (data) => {
        received.bytes += data.byteLength
        onData(data)
      }
      return upgrader.upgradeOutbound(socket, options)
    }
    const connection = await dial(withMembers(upgrader, { upgradeOutbound }))
    if (connection.remotePeer.toString() === peerId) return new PeerConnection(connection, received)
    const error = new DpsError('UNAVAILABLE', 'another node answers at its address')
    connection.abort(error)
    throw error
  }
}
