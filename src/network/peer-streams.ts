/**
 * Opens streams to peers, choosing the right connection for each stream and using a relay if
 * necessary.
 */
import type { Connection, Stream } from '@libp2p/interface'
import { type AbortOptions, Deadline } from '../base/index.js'
import { peerError } from './host/errors.js'
import type { DpsLibp2p } from './host/libp2p.js'
import { ReservedConnections, type ReservedStream } from './host/reserved.js'
import { HolePuncher } from './nat/hole-punch.js'
import { serveFormat } from './peer-format.js'
import { PeerRoutes } from './peer-routes.js'
import { Relay, type RelayComponents } from './relay/relay.js'

export interface PeerStreamsInit extends Omit<RelayComponents, 'isReserved' | 'connector'> {
  /** Checks whether this node may connect to the peer on its own initiative. */
  mayDial(peerId: string): boolean
  libp2p(): DpsLibp2p
  /** Timeout for connecting to a peer and opening the stream. */
  timeoutMs: number
}

/**
 * Opens streams on shared or reserved connections, with a timeout, and converts failures to
 * `DpsError`.
 */
export class PeerStreams {
  readonly reserved: ReservedConnections
  readonly routes: PeerRoutes
  readonly puncher: HolePuncher
  readonly connectionsOf: (peerId: string) => Connection[]
  readonly #relay: Relay
  readonly #timeoutMs: number

  constructor(init: PeerStreamsInit) {
    const { connections, isMember, isDevice, mayDial, libp2p, timeoutMs } = init
    this.#timeoutMs = timeoutMs
    // Compare ids as strings, because creating a PeerId requires parsing.
    this.connectionsOf = (peerId) =>
      connections().filter(({ remotePeer }) => remotePeer.toString() === peerId)
    const connector = () => libp2p().services.connector
    const isReserved = (connection: Connection) => this.reserved.has(connection)
    this.#relay = new Relay({ ...init, isReserved, connector })
    this.puncher = new HolePuncher({
      connections,
      connector,
      isMember,
      mayAsk: ({ remotePeer, direct }) => {
        const peerId = remotePeer.toString()
        return isMember(peerId) || (!direct && (isDevice(peerId) || mayDial(peerId)))
      },
    })
    this.routes = new PeerRoutes(this.#relay, this.puncher)
    const { connectionsOf, routes } = this
    this.reserved = new ReservedConnections({ connectionsOf, libp2p, routes })
  }

  /** Registers the relay protocols and the protocol that reports this node's format. */
  async serve(node: DpsLibp2p): Promise<void> {
    await serveFormat(node)
    await this.#relay.serve(node)
  }

  /**
   * Opens a stream for `protocol` on a shared connection to the peer, connecting first if
   * necessary.
   */
  open(peerId: string, protocol: string, options: AbortOptions): Promise<Stream> {
    return this.#within(peerId, protocol, options, (signal) =>
      this.reserved.openShared(peerId, protocol, signal),
    )
  }

  /**
   * Opens a stream for `protocol` on a reserved connection to the peer, dialling one if necessary.
   */
  openReserved(
    peerId: string,
    protocol: string,
    options: AbortOptions & { addrs?: readonly string[] },
  ): Promise<ReservedStream> {
    return this.#within(peerId, protocol, options, (signal) =>
      this.reserved.openReserved(peerId, protocol, options.addrs ?? [], signal),
    )
  }

  async #within<T>(
    peerId: string,
    protocol: string,
    options: AbortOptions,
    open: (signal: AbortSignal) => Promise<T>,
  ): Promise<T> {
    const deadline = new Deadline(this.#timeoutMs, { signal: options.signal })
    const { signal } = deadline
    try {
      return await open(signal)
    } catch (error) {
      throw peerError(error, `open ${protocol} to ${peerId}`, options)
    } finally {
      deadline.clear()
    }
  }
}
