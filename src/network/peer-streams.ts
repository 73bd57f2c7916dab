/** Opens streams to peers: on the right one of their connections, and through a relay if necessary. */
import type { Connection, Stream } from '@libp2p/interface'
import type { AbortOptions } from '../base/index.js'
import type { Log } from '../observability/index.js'
import { peerError } from './host/errors.js'
import type { DpsLibp2p } from './host/libp2p.js'
import { ReservedConnections, type ReservedStream } from './host/reserved.js'
import { boundedSignal } from './host/signal.js'
import { HolePuncher } from './nat/hole-punch.js'
import { serveFormat } from './peer-format.js'
import { PeerRoutes } from './peer-routes.js'
import { MemberRelay } from './relay/relay.js'

export interface PeerStreamsInit {
  connections(): Connection[]
  isMember(peerId: string): boolean
  isDevice(peerId: string): boolean
  libp2p(): DpsLibp2p
  /** Time to connect to a peer and open the stream. */
  timeoutMs: number
  log: Log
}

export class PeerStreams {
  readonly reserved: ReservedConnections
  readonly puncher: HolePuncher
  readonly connectionsOf: (peerId: string) => Connection[]
  readonly #relay: MemberRelay
  readonly #timeoutMs: number

  constructor({ connections, isMember, isDevice, libp2p, timeoutMs, log }: PeerStreamsInit) {
    this.#timeoutMs = timeoutMs
    // Compares the text form, because creating a PeerId needs a parse.
    this.connectionsOf = (peerId) =>
      connections().filter(({ remotePeer }) => remotePeer.toString() === peerId)
    this.#relay = new MemberRelay({
      isMember,
      isDevice,
      connections,
      isReserved: (connection) => this.reserved.has(connection),
      upgrader: () => libp2p().services.connector.upgrader,
      log,
    })
    this.puncher = new HolePuncher(libp2p, isMember)
    this.reserved = new ReservedConnections({
      connectionsOf: this.connectionsOf,
      libp2p,
      routes: new PeerRoutes(this.#relay, this.puncher),
    })
  }

  /** Registers the protocols of the relay, and the one that tells the format. */
  async serve(node: DpsLibp2p): Promise<void> {
    await serveFormat(node)
    await this.#relay.serve(node)
  }

  open(peerId: string, protocol: string, options: AbortOptions): Promise<Stream> {
    return this.#within(peerId, protocol, options, (signal) =>
      this.reserved.openShared(peerId, protocol, signal),
    )
  }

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
    const { signal, done } = boundedSignal(this.#timeoutMs, options.signal)
    try {
      return await open(signal)
    } catch (error) {
      throw peerError(error, `open ${protocol} to ${peerId}`, options)
    } finally {
      done()
    }
  }
}
