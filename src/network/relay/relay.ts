/**
 * Lets cluster members relay connections for each other, because two nodes behind home routers
 * can't connect directly. This implements libp2p's circuit relay v2 without reservations: any
 * member that is connected to this node can be reached through it, and only members and their
 * devices may use the relay.
 *
 * Relayed traffic is encrypted end to end, so the relay can't read it.
 */
import type { Connection, Libp2p, Stream, Upgrader } from '@libp2p/interface'
import { lpStream } from '@libp2p/utils'
import { multiaddr } from '@multiformats/multiaddr'
import { Deadline, DpsError } from '../../base/index.js'
import type { Log } from '../../observability/index.js'
import { withoutPeer, withPeer } from '../addresses/multiaddrs.js'
import { isDialled } from '../nat/hole-punch.js'
import {
  decodeHopRequest,
  decodeHopStatus,
  decodeStopConnect,
  decodeStopStatus,
  encodeHopConnect,
  encodeHopStatus,
  encodeStopConnect,
  encodeStopStatus,
  RELAY_STATUS,
} from './codec.js'
import { joinStreams } from './forward.js'
import { RelayedConnection } from './relayed-connection.js'

/** The protocol with which a peer asks the relay for a connection. */
const HOP_PROTOCOL = '/libp2p/circuit/relay/0.2.0/hop'
/** The protocol with which the relay offers a connection to the target member. */
const STOP_PROTOCOL = '/libp2p/circuit/relay/0.2.0/stop'

const HANDSHAKE_TIMEOUT_MS = 10_000
const MESSAGE = { maxDataLength: 4096 }
/** Maximum number of concurrent connections that one member may relay through this node. */
const PER_MEMBER_MAX = 64
/**
 * Maximum number of concurrent relayed connections for all devices combined, so that devices can't
 * crowd out members.
 */
const OF_DEVICES_MAX = 128
const PER_DEVICE_MAX = 8
const DEVICES = 'devices'
/** Maximum number of relays tried for one connection. */
const RELAYS_MAX = 4

export interface RelayComponents {
  isMember(peerId: string): boolean
  /** Checks whether the peer has presented a device token to this node. */
  isDevice(peerId: string): boolean
  connections(): Connection[]
  /** Checks whether the connection is reserved for Raft messages. */
  isReserved(connection: Connection): boolean
  upgrader(): Upgrader
  log: Log
}

/**
 * Relays connections for cluster members and their devices, and dials other members through such
 * relays.
 */
export class MemberRelay {
  readonly #parts: RelayComponents
  /**
   * Number of connections currently relayed through this node, keyed by the peer that opened them.
   * One extra entry counts all devices.
   */
  readonly #passing = new Map<string, number>()

  constructor(parts: RelayComponents) {
    this.#parts = parts
  }

  /**
   * Starts serving the relay protocols, both as a relay and as the target of relayed connections.
   */
  async serve(node: Pick<Libp2p, 'handle'>): Promise<void> {
    const limit = (max: number) => ({ maxInboundStreams: max, maxOutboundStreams: max })
    await node.handle(HOP_PROTOCOL, (...args) => this.#onHop(...args), limit(PER_MEMBER_MAX))
    const stops = limit(PER_MEMBER_MAX + OF_DEVICES_MAX)
    await node.handle(STOP_PROTOCOL, (...args) => this.#onStop(...args), stops)
  }

  /**
   * Checks whether the peer is a member and another connected member could act as a relay to it.
   */
  hasRelayFor(peerId: string): boolean {
    return this.#parts.isMember(peerId) && this.#relaysFor(peerId, false).length > 0
  }

  /**
   * Connects to a member by relaying through another member.
   * @param isReserved whether the connection is for Raft messages. If so, it is relayed over
   *   connections that are also reserved for Raft, so that bulk data does not delay it
   * @throws DpsError UNAVAILABLE if no connected member has a connection to the peer
   */
  async dial(peerId: string, isReserved: boolean, signal: AbortSignal): Promise<Connection> {
    const errors: unknown[] = []
    for (const relay of this.#relaysFor(peerId, isReserved).slice(0, RELAYS_MAX)) {
      try {
        return await dialThrough(relay, peerId, this.#parts.upgrader(), signal)
      } catch (error) {
        signal.throwIfAborted()
        errors.push(error)
      }
    }
    throw new DpsError('UNAVAILABLE', `no other member is connected to ${peerId}`, {
      cause: errors[0],
    })
  }

  /** Handles a request to relay a connection to a member. */
  async #onHop(stream: Stream, connection: Connection): Promise<void> {
    const source = connection.remotePeer.toString()
    let onward: Stream | undefined
    const deadline = new Deadline(HANDSHAKE_TIMEOUT_MS)
    const { signal } = deadline
    try {
      const messages = lpStream(stream, MESSAGE)
      const target = decodeHopRequest(await messages.read({ signal }))
      const refuse = async (status: number) => {
        await messages.write(encodeHopStatus(status), { signal })
        await stream.close({ signal })
      }
      if (target === undefined) return await refuse(RELAY_STATUS.reservationRefused)
      const { isMember, isDevice } = this.#parts
      const isAllowed = () => (isMember(source) || isDevice(source)) && isMember(target)
      if (!connection.direct || !isAllowed()) return await refuse(RELAY_STATUS.permissionDenied)
      const limits = Object.entries(
        isMember(source)
          ? { [source]: PER_MEMBER_MAX }
          : { [source]: PER_DEVICE_MAX, [DEVICES]: OF_DEVICES_MAX },
      )
      if (limits.some(([key, max]) => (this.#passing.get(key) ?? 0) >= max)) {
        return await refuse(RELAY_STATUS.resourceLimitExceeded)
      }
      const next = this.#connectionTo(target, this.#parts.isReserved(connection))
      if (next === undefined) return await refuse(RELAY_STATUS.noReservation)
      if (stream.status !== 'open') return
      for (const [key] of limits) {
        this.#passing.set(key, (this.#passing.get(key) ?? 0) + 1)
        stream.addEventListener('close', () => this.#ended(key), { once: true })
      }
      onward = await next.newStream(STOP_PROTOCOL, { signal })
      const accepted = await this.#askTarget(onward, source, signal)
      if (accepted === undefined) return await refuse(RELAY_STATUS.connectionFailed)
      await messages.write(encodeHopStatus(RELAY_STATUS.ok), { signal })
      joinStreams(messages.unwrap(), accepted, isAllowed)
      this.#parts.log.debug({ peer: source, target }, 'relaying a connection to a member')
    } catch (error) {
      onward?.abort(errorOf(error))
      stream.abort(errorOf(error))
    } finally {
      deadline.clear()
    }
  }

  /** Handles an incoming connection that another member relays to this node. */
  async #onStop(stream: Stream, connection: Connection): Promise<void> {
    const deadline = new Deadline(HANDSHAKE_TIMEOUT_MS)
    const { signal } = deadline
    try {
      const messages = lpStream(stream, MESSAGE)
      const source = decodeStopConnect(await messages.read({ signal }))
      // The relay has already checked the source. A source that is not a member has no more rights
      // than an unknown peer until it presents a token.
      if (!this.#parts.isMember(connection.remotePeer.toString())) {
        await messages.write(encodeStopStatus(RELAY_STATUS.permissionDenied), { signal })
        return await stream.close({ signal })
      }
      await messages.write(encodeStopStatus(RELAY_STATUS.ok), { signal })
      const relayed = relayedOver(messages.unwrap(), connection, source)
      await this.#parts.upgrader().upgradeInbound(relayed, { signal })
    } catch (error) {
      stream.abort(errorOf(error))
    } finally {
      deadline.clear()
    }
  }

  /**
   * Asks the target to accept a relayed connection. Returns the stream to forward data to, or
   * undefined if the target refuses.
   */
  async #askTarget(
    stream: Stream,
    source: string,
    signal: AbortSignal,
  ): Promise<Stream | undefined> {
    const messages = lpStream(stream, MESSAGE)
    await messages.write(encodeStopConnect(source), { signal })
    const status = decodeStopStatus(await messages.read({ signal }))
    if (status === RELAY_STATUS.ok) return messages.unwrap()
    await stream.close({ signal })
    return undefined
  }

  #ended(source: string): void {
    const left = (this.#passing.get(source) ?? 1) - 1
    if (left === 0) this.#passing.delete(source)
    else this.#passing.set(source, left)
  }

  /**
   * Returns a connection to each member that could act as a relay to the peer. Members that this
   * node dialled come first, because they are known to accept incoming connections.
   */
  #relaysFor(peerId: string, isReserved: boolean): Connection[] {
    const direct = this.#parts.connections().filter((connection) => connection.direct)
    const dialled = direct.filter(isDialled)
    const ids = new Set([...dialled, ...direct].map(({ remotePeer }) => remotePeer.toString()))
    return [...ids]
      .filter((relay) => relay !== peerId && this.#parts.isMember(relay))
      .flatMap((relay) => this.#connectionTo(relay, isReserved) ?? [])
  }

  /**
   * Returns a direct connection to the member, preferring one whose reserved state matches
   * `isReserved`.
   */
  #connectionTo(peerId: string, isReserved: boolean): Connection | undefined {
    const open = this.#parts.connections().filter(({ remotePeer, direct, status }) => {
      return direct && status === 'open' && remotePeer.toString() === peerId
    })
    return open.find((one) => this.#parts.isReserved(one) === isReserved) ?? open[0]
  }
}

/**
 * Connects to a member through the given relay.
 *
 * @throws UNAVAILABLE if the relay refuses the connection
 */
export async function dialThrough(
  relay: Connection,
  peerId: string,
  upgrader: Upgrader,
  signal: AbortSignal,
): Promise<Connection> {
  const stream = await relay.newStream(HOP_PROTOCOL, { signal })
  try {
    const messages = lpStream(stream, MESSAGE)
    await messages.write(encodeHopConnect(peerId), { signal })
    const status = decodeHopStatus(await messages.read({ signal }))
    if (status !== RELAY_STATUS.ok) {
      throw new DpsError('UNAVAILABLE', `the relay refused the connection with status ${status}`)
    }
    const relayed = relayedOver(messages.unwrap(), relay, peerId)
    return await upgrader.upgradeOutbound(relayed, { signal })
  } catch (error) {
    stream.abort(errorOf(error))
    throw error
  }
}

function relayedOver(stream: Stream, relay: Connection, peerId: string): RelayedConnection {
  const relayAddr = withPeer(withoutPeer(relay.remoteAddr), relay.remotePeer.toString())
  return new RelayedConnection(stream, multiaddr(withPeer(`${relayAddr}/p2p-circuit`, peerId)))
}

function errorOf(thrown: unknown): Error {
  return thrown instanceof Error ? thrown : new DpsError('INTERNAL', String(thrown))
}
