/**
 * Hole punching: two members behind routers dial each other at the same time. Each router takes the
 * other member's first packet for an answer and lets it in. The members agree on the time and the
 * ports over a connection that they have already, with libp2p's protocol DCUtR.
 *
 * Node.js 20 can't dial from the port on which it listens. So each attempt uses a new port, and
 * works only if both routers keep its number. See docs/decisions/0058-direct-connections-between-homes.md.
 */
import { once } from 'node:events'
import { type AddressInfo, createServer, isIPv4 } from 'node:net'
import type { Connection, IdentifyResult, Stream } from '@libp2p/interface'
import { lpStream } from '@libp2p/utils'
import { type Multiaddr, multiaddr } from '@multiformats/multiaddr'
import { DpsError, delay, toDpsError } from '../../base/index.js'
import type { DpsLibp2p } from '../host/libp2p.js'
import { boundedSignal } from '../host/signal.js'
import { decodePunch, encodePunch, MESSAGE_LIMIT, PUNCH_TYPE } from './codec.js'
import { publicIpOf, tcpPortOf } from './ip.js'

export const PUNCH_PROTOCOL = '/libp2p/dcutr'

/** Time for one attempt. TCP sends its first packet three times meanwhile. */
const ATTEMPT_TIMEOUT_MS = 6000

const punched = new WeakSet<Connection>()

/** Whether this node has dialled the peer at an address that can be dialled again. */
export function isDialled(connection: Connection): boolean {
  return connection.direct && connection.direction === 'outbound' && !punched.has(connection)
}

export class HolePuncher {
  readonly #libp2p: () => DpsLibp2p
  readonly #isMember: (peerId: string) => boolean
  /** The public address of this node, as the peer of each connection sees it. */
  readonly #seenAs = new WeakMap<Connection, string>()

  constructor(libp2p: () => DpsLibp2p, isMember: (peerId: string) => boolean) {
    this.#libp2p = libp2p
    this.#isMember = isMember
  }

  identified({ connection, observedAddr }: IdentifyResult): void {
    const ip = connection.direct && observedAddr ? publicIpOf(observedAddr) : undefined
    if (ip !== undefined && isIPv4(ip)) this.#seenAs.set(connection, ip)
  }

  /** Returns an open connection to the peer that was made by hole punching. */
  punchedTo(peerId: string): Connection | undefined {
    return this.#libp2p()
      .getConnections()
      .findLast(
        (each) =>
          punched.has(each) && each.status === 'open' && each.remotePeer.toString() === peerId,
      )
  }

  /** Makes one attempt to get a new direct connection to the peer of `existing`. */
  async begin(existing: Connection, stop: AbortSignal): Promise<Connection> {
    const own = await this.#newAddress()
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

  /** Takes part in an attempt that the peer has begun. */
  answer(stream: Stream, existing: Connection, stop: AbortSignal): Promise<Connection> {
    return this.#attempt(stream, stop, async (signal) => {
      if (!this.#isMember(existing.remotePeer.toString())) {
        throw new DpsError('PERMISSION_DENIED', 'only members may ask for hole punching')
      }
      const messages = lpStream(stream, MESSAGE_LIMIT)
      const addrs = decodePunch(PUNCH_TYPE.connect, await messages.read({ signal }))
      const own = await this.#newAddress()
      await messages.write(encodePunch(PUNCH_TYPE.connect, [own]), { signal })
      decodePunch(PUNCH_TYPE.sync, await messages.read({ signal }))
      return this.#dial(existing, own, addrs, { signal, initiator: true })
    })
  }

  /** Runs `work` with a deadline, and ends the stream afterwards. */
  async #attempt(
    stream: Stream,
    stop: AbortSignal,
    work: (signal: AbortSignal) => Promise<Connection>,
  ): Promise<Connection> {
    const { signal, done } = boundedSignal(ATTEMPT_TIMEOUT_MS, stop)
    try {
      const connection = await work(signal)
      stream.close().catch(() => {})
      return connection
    } catch (error) {
      stream.abort(toDpsError(error))
      throw error
    } finally {
      done()
    }
  }

  /** @param options.initiator both members dial, so one of them must play the server in the handshake */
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
    const connection = await this.#libp2p().services.connector.dialAtOnce(target, {
      ...options,
      localPort: tcpPortOf(own),
    })
    punched.add(connection)
    return connection
  }

  /** Returns this node's public address with a free port. */
  async #newAddress(): Promise<Multiaddr> {
    const ip = this.#libp2p()
      .getConnections()
      .filter(({ remotePeer }) => this.#isMember(remotePeer.toString()))
      .map((connection) => this.#seenAs.get(connection))
      .find((seen) => seen !== undefined)
    if (ip === undefined) {
      throw new DpsError('UNAVAILABLE', 'no member sees this node at a public address')
    }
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
