/**
 * Connects to a single peer of another libp2p-based system. The host does not listen on any address
 * or join a DHT, and it uses a newly generated identity.
 */
import '../workarounds/polyfill.js'
import { noise } from '@chainsafe/libp2p-noise'
import { identify } from '@libp2p/identify'
import type { Connection, Libp2p, Stream } from '@libp2p/interface'
import { tcp } from '@libp2p/tcp'
import { createLibp2p } from 'libp2p'
import type { AbortOptions } from '../../base/index.js'
import { parseMultiaddr } from '../addresses/multiaddrs.js'
import { nodeYamux } from '../workarounds/yamux.js'
import { PUBLIC_AGENT } from './agent.js'
import { peerError } from './errors.js'

/** A temporary libp2p host with a single outgoing connection to a peer of another system. */
export class Guest {
  readonly #libp2p: Libp2p
  readonly #connection: Connection

  private constructor(libp2p: Libp2p, connection: Connection) {
    this.#libp2p = libp2p
    this.#connection = connection
  }

  /**
   * Creates a temporary host and connects it to the peer at `addr`. The caller must close it.
   *
   * @param addr a multiaddr
   * @throws INVALID_ARGUMENT if the address is malformed, UNAVAILABLE or DEADLINE_EXCEEDED if the
   *   peer is unreachable
   */
  static async connect(addr: string, options: AbortOptions = {}): Promise<Guest> {
    const target = parseMultiaddr(addr)
    const libp2p = await createLibp2p({
      nodeInfo: { userAgent: PUBLIC_AGENT },
      addresses: { listen: [] },
      transports: [tcp()],
      connectionEncrypters: [noise()],
      streamMuxers: [nodeYamux()],
      services: { identify: identify() },
    })
    try {
      return new Guest(libp2p, await libp2p.dial(target, options))
    } catch (error) {
      await libp2p.stop()
      throw peerError(error, `connect to ${addr}`, options)
    }
  }

  /**
   * Opens a stream to the peer for `protocol`.
   *
   * @throws UNIMPLEMENTED if the peer doesn't support the protocol, UNAVAILABLE if the connection
   *   is lost
   */
  async openStream(protocol: string, options: AbortOptions = {}): Promise<Stream> {
    try {
      return await this.#connection.newStream(protocol, options)
    } catch (error) {
      throw peerError(error, `open ${protocol} to ${this.#connection.remoteAddr}`, options)
    }
  }

  /** Registers a handler for streams that the peer opens for `protocol`. */
  async handle(protocol: string, onStream: (stream: Stream) => void): Promise<void> {
    await this.#libp2p.handle(protocol, onStream)
  }

  /** Closes the connection and stops the temporary host. */
  async close(): Promise<void> {
    await this.#libp2p.stop()
  }
}
