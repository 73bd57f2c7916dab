/**
 * Members of a cluster pass on connections for each other, because two nodes behind home routers
 * can't connect directly. Speaks circuit relay v2 of libp2p, without reservations: whoever is
 * connected to this node can be reached through it, and only members and their devices may use it.
 *
 * What passes is encrypted between the two ends. The relay can't read it.
 */
import type { Connection, Libp2p, Stream, Upgrader } from '@libp2p/interface'
import { lpStream } from '@libp2p/utils'
import { multiaddr } from '@multiformats/multiaddr'
import { DpsError } from '../../base/index.js'
import type { Log } from '../../observability/index.js'
import { withoutPeer, withPeer } from '../host/address.js'
import { boundedSignal } from '../host/signal.js'
import { isDialled } from '../nat/hole-punch.js'
import {
  decodeHopConnect,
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

/** From a member to the relay. */
const HOP_PROTOCOL = '/libp2p/circuit/relay/0.2.0/hop'
/** From the relay to the other member. */
const STOP_PROTOCOL = '/libp2p/circuit/relay/0.2.0/stop'

const HANDSHAKE_TIMEOUT_MS = 10_000
const MESSAGE = { maxDataLength: 4096 }
/** Connections that one member may have through this node at the same time. */
const PER_MEMBER_MAX = 64
/** The same for all devices together, so that they can't take the places of members. */
const OF_DEVICES_MAX = 128
const PER_DEVICE_MAX = 8
const DEVICES = 'devices'
/** Relays that are tried for one connection. */
const RELAYS_MAX = 4

export interface RelayComponents {
  isMember(peerId: string): boolean
  /** Whether the peer has shown the token of a device to this node. */
  isDevice(peerId: string): boolean
  connections(): Connection[]
  /** Whether the connection carries nothing but Raft's messages. */
  isReserved(connection: Connection): boolean
  upgrader(): Upgrader
  log: Log
}

export class MemberRelay {
  readonly #parts: RelayComponents
  /** Number of connections that pass through this node, by the peer that opened them, and for all devices. */
  readonly #passing = new Map<string, number>()

  constructor(parts: RelayComponents) {
    this.#parts = parts
  }

  /** Registers the protocols. */
  async serve(node: Pick<Libp2p, 'handle'>): Promise<void> {
    const limit = (max: number) => ({ maxInboundStreams: max, maxOutboundStreams: max })
    await node.handle(HOP_PROTOCOL, (...args) => this.#onHop(...args), limit(PER_MEMBER_MAX))
    const stops = limit(PER_MEMBER_MAX + OF_DEVICES_MAX)
    await node.handle(STOP_PROTOCOL, (...args) => this.#onStop(...args), stops)
  }

  /** Whether a member is connected that could pass on a connection to this peer. */
  hasRelayFor(peerId: string): boolean {
    return this.#parts.isMember(peerId) && this.#relaysFor(peerId, false).length > 0
  }

  /**
   * Connects to a member through another one.
   * @param isReserved whether the connection is for Raft's messages. Then it also uses the connections of the relay that
   * carry only those, so that bulk data doesn't delay them
   * @throws DpsError UNAVAILABLE if no connected member has a connection to it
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

  /** Handles a request to pass on a connection. */
  async #onHop(stream: Stream, connection: Connection): Promise<void> {
    const source = connection.remotePeer.toString()
    let onward: Stream | undefined
    const { signal, done } = boundedSignal(HANDSHAKE_TIMEOUT_MS)
    try {
      const messages = lpStream(stream, MESSAGE)
      const target = decodeHopConnect(await messages.read({ signal }))
      const refuse = async (status: number) => {
        await messages.write(encodeHopStatus(status), { signal })
        await stream.close({ signal })
      }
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
      this.#parts.log.debug({ peer: source, target }, 'passes on a connection to a member')
    } catch (error) {
      onward?.abort(errorOf(error))
      stream.abort(errorOf(error))
    } finally {
      done()
    }
  }

  /** Handles a connection that another member passes on to this node. */
  async #onStop(stream: Stream, connection: Connection): Promise<void> {
    const { signal, done } = boundedSignal(HANDSHAKE_TIMEOUT_MS)
    try {
      const messages = lpStream(stream, MESSAGE)
      const source = decodeStopConnect(await messages.read({ signal }))
      // The relay has checked the source. One that is no member has the rights of a stranger until it shows a token.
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
      done()
    }
  }

  /** Asks the target to accept the connection. */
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
   * Returns a connection to each member that might be connected to this peer. Members that this node
   * has dialled come first, because others can dial them too.
   */
  #relaysFor(peerId: string, isReserved: boolean): Connection[] {
    const direct = this.#parts.connections().filter((connection) => connection.direct)
    const dialled = direct.filter(isDialled)
    const ids = new Set([...dialled, ...direct].map(({ remotePeer }) => remotePeer.toString()))
    return [...ids]
      .filter((relay) => relay !== peerId && this.#parts.isMember(relay))
      .flatMap((relay) => this.#connectionTo(relay, isReserved) ?? [])
  }

  /** Returns a direct connection to the member, if possible one of this kind. */
  #connectionTo(peerId: string, isReserved: boolean): Connection | undefined {
    const open = this.#parts.connections().filter(({ remotePeer, direct, status }) => {
      return direct && status === 'open' && remotePeer.toString() === peerId
    })
    return open.find((one) => this.#parts.isReserved(one) === isReserved) ?? open[0]
  }
}

/** Connects to a member through this relay. @throws UNAVAILABLE if the relay refuses */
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
      throw new DpsError('UNAVAILABLE', `the relay refuses with status ${status}`)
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
