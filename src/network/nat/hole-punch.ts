/**
 * TCP hole punching, in which two peers behind NAT routers dial each other simultaneously. Each
 * router treats the other peer's first packet as a response and lets it in. The peers agree on
 * the timing and ports over an existing connection, using libp2p's DCUtR protocol.
 *
 * Node.js 20 can't dial from a port that it is listening on. Each attempt therefore uses a new
 * port, and succeeds only if both routers preserve the port number. See
 * docs/internals/network.md#hole-punching.
 */
import { once } from 'node:events'
import { type AddressInfo, createServer, isIPv4 } from 'node:net'
import type { Connection, IdentifyResult, Stream } from '@libp2p/interface'
import { lpStream } from '@libp2p/utils'
import { type Multiaddr, multiaddr } from '@multiformats/multiaddr'
import { Deadline, DpsError, delay, toDpsError } from '../../base/index.js'
import { relayIn } from '../../parsing/index.js'
import type { Connector } from '../host/connector.js'
import { decodePunch, encodePunch, MESSAGE_LIMIT, PUNCH_TYPE } from './codec.js'
import { publicIpOf, tcpPortOf } from './ip.js'

export const PUNCH_PROTOCOL = '/libp2p/dcutr'

/** Timeout for one attempt, which gives TCP time to send its SYN three times. */
const ATTEMPT_TIMEOUT_MS = 6000

const punched = new WeakSet<Connection>()

/**
 * Checks whether this node opened the connection with a normal direct dial, in which case its
 * address can be dialled again.
 */
export function isDialled(connection: Connection): boolean {
  return connection.direct && connection.direction === 'outbound' && !punched.has(connection)
}

/** Checks whether the connection was made by hole punching, so that its ports are temporary. */
export function isPunched(connection: Connection): boolean {
  return punched.has(connection)
}

export interface HolePuncherComponents {
  connections(): Connection[]
  connector(): Pick<Connector, 'dialAtOnce'>
  isMember(peerId: string): boolean
  /** Checks whether the peer of a connection may ask for an attempt, and so learn our address. */
  mayAsk(existing: Connection): boolean
}

/** Establishes direct connections between peers that are both behind NAT routers. */
export class HolePuncher {
  readonly #parts: HolePuncherComponents
  /** This node's public IP address, as observed by the peer of each connection. */
  readonly #seenAs = new WeakMap<Connection, string>()

  constructor(parts: HolePuncherComponents) {
    this.#parts = parts
  }

  /**
   * Records the public IPv4 address that a directly connected peer observed for this node during
   * identify.
   */
  identified({ connection, observedAddr }: IdentifyResult): void {
    const ip = connection.direct && observedAddr ? publicIpOf(observedAddr) : undefined
    if (ip !== undefined && isIPv4(ip)) this.#seenAs.set(connection, ip)
  }

  /** Returns an open hole-punched connection to the peer, if there is one. */
  punchedTo(peerId: string): Connection | undefined {
    return this.#parts
      .connections()
      .findLast(
        (each) =>
          punched.has(each) && each.status === 'open' && each.remotePeer.toString() === peerId,
      )
  }

  /**
   * Initiates one hole punching attempt with the peer of `existing`, and returns the new direct
   * connection.
   */
  async begin(existing: Connection, stop: AbortSignal): Promise<Connection> {
    const own = await this.#newAddress(existing)
    const stream = await existing.newStream(PUNCH_PROTOCOL, { signal: stop })
    return this.#attempt(stream, stop, async (signal) => {
      const messages = lpStream(stream, MESSAGE_LIMIT)
      const sentMs = performance.now()
      await messages.write(encodePunch(PUNCH_TYPE.connect, [own]), { signal })
      const addrs = decodePunch(PUNCH_TYPE.connect, await messages.read({ signal }))
      const roundTripMs = performance.now() - sentMs
      await messages.write(encodePunch(PUNCH_TYPE.sync), { signal })
      // The peer dials when this message arrives.
      await delay(roundTripMs / 2, { signal })
      return this.#dial(existing, own, addrs, { signal, initiator: false })
    })
  }

  /**
   * Responds to a hole punching attempt that the peer initiated, and returns the new direct
   * connection.
   */
  answer(stream: Stream, existing: Connection, stop: AbortSignal): Promise<Connection> {
    return this.#attempt(stream, stop, async (signal) => {
      if (!this.#parts.mayAsk(existing))
        throw new DpsError('PERMISSION_DENIED', 'this peer may not request hole punching')
      const messages = lpStream(stream, MESSAGE_LIMIT)
      const addrs = decodePunch(PUNCH_TYPE.connect, await messages.read({ signal }))
      const own = await this.#newAddress(existing)
      await messages.write(encodePunch(PUNCH_TYPE.connect, [own]), { signal })
      decodePunch(PUNCH_TYPE.sync, await messages.read({ signal }))
      return this.#dial(existing, own, addrs, { signal, initiator: true })
    })
  }

  /** Runs `work` with a timeout, then closes the stream, or aborts it on failure. */
  async #attempt(
    stream: Stream,
    stop: AbortSignal,
    work: (signal: AbortSignal) => Promise<Connection>,
  ): Promise<Connection> {
    const deadline = new Deadline(ATTEMPT_TIMEOUT_MS, { signal: stop })
    const { signal } = deadline
    try {
      const connection = await work(signal)
      stream.close().catch(() => {})
      return connection
    } catch (error) {
      stream.abort(toDpsError(error))
      throw error
    } finally {
      deadline.clear()
    }
  }

  /**
   * Dials the peer's public address from the local port that was announced to it.
   *
   * @param options.initiator whether this side acts as the client. Both peers dial, so one of
   *   them must act as the server in the handshake
   */
  async #dial(
    existing: Connection,
    own: Multiaddr,
    addrs: readonly Multiaddr[],
    options: { signal: AbortSignal; initiator: boolean },
  ): Promise<Connection> {
    const addr = addrs.find((each) => publicIpOf(each) && tcpPortOf(each))
    if (addr === undefined) throw new DpsError('UNAVAILABLE', 'the peer has no public address')
    const target = multiaddr(
      `/ip4/${publicIpOf(addr)}/tcp/${tcpPortOf(addr)}/p2p/${existing.remotePeer}`,
    )
    const connection = await this.#parts.connector().dialAtOnce(target, {
      ...options,
      localPort: tcpPortOf(own),
    })
    punched.add(connection)
    return connection
  }

  /**
   * Returns a multiaddr made of a free local port and this node's public IP address, as a member or
   * the relay of `existing` has seen it.
   */
  async #newAddress(existing: Connection): Promise<Multiaddr> {
    const { connections, isMember } = this.#parts
    const relayId = relayIn(existing.remoteAddr.toString())?.peerId
    const ip = connections()
      .filter(({ remotePeer }) => `${remotePeer}` === relayId || isMember(`${remotePeer}`))
      .map((connection) => this.#seenAs.get(connection))
      .find((seen) => seen !== undefined)
    if (ip === undefined)
      throw new DpsError(
        'UNAVAILABLE',
        'no member or relay has seen a public address for this node',
      )
    return multiaddr(`/ip4/${ip}/tcp/${await freePort()}`)
  }
}

async function freePort(): Promise<number> {
  const server = createServer((socket) => socket.destroy()).listen(0, '0.0.0.0')
  await once(server, 'listening')
  const { port } = server.address() as AddressInfo
  await once(server.close(), 'close')
  return port
}
