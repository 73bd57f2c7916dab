/**
 * Relays connections between machines that are both behind home routers. This implements libp2p's
 * circuit relay v2 without its reservations. A peer can be reached through this node if it is
 *
 * - a connected member, and the caller is a member or one of their devices, or
 * - an attached machine of an invited household (see `households.ts`), whoever the caller is.
 *
 * Relayed traffic is encrypted end to end, so the relay can't read it.
 */
import type { Connection, Libp2p, Stream } from '@libp2p/interface'
import { lpStream } from '@libp2p/utils'
import { Deadline, raceSignal, toDpsError } from '../../base/index.js'
import type { Log } from '../../observability/index.js'
import { relayIn } from '../../parsing/index.js'
import { type DialRoute, firstRoute } from '../first-route.js'
import type { RaceComponents } from '../host/address-race.js'
import { hostOf } from '../host/admission.js'
import { isDialled } from '../nat/hole-punch.js'
import type { RelayAttachments } from './attachments.js'
import {
  decodeHopRequest,
  decodeStopConnect,
  decodeStopStatus,
  encodeHopStatus,
  encodeStopConnect,
  encodeStopStatus,
  RELAY_STATUS,
} from './codec.js'
import {
  dialCircuit,
  dialThrough,
  HOP_PROTOCOL,
  RELAY_MESSAGE,
  RELAYS_TRIED_MAX,
  relayedOver,
  relaysIn,
} from './dial.js'
import { type Circuit, joinStreams } from './forward.js'
import { HOUSEHOLD_CIRCUITS_MAX, type HouseholdRelay } from './households.js'

/** The protocol with which the relay offers a connection to its target. */
const STOP_PROTOCOL = '/libp2p/circuit/relay/0.2.0/stop'

const HANDSHAKE_TIMEOUT_MS = 10_000
/** Maximum number of concurrent connections that one member may relay through this node. */
const PER_MEMBER_MAX = 64
/**
 * Maximum number of concurrent relayed connections for all devices combined, so that devices can't
 * crowd out members.
 */
const OF_DEVICES_MAX = 128
const PER_DEVICE_MAX = 8
const DEVICES = 'devices'

export interface RelayComponents {
  isMember(peerId: string): boolean
  /** Checks whether the peer has presented a device token to this node. */
  isDevice(peerId: string): boolean
  connections(): Connection[]
  /** Checks whether the connection is reserved for Raft messages. */
  isReserved(connection: Connection): boolean
  connector(): RaceComponents
  /** Returns the known multiaddrs of a peer. */
  addrsOf(peerId: string, signal: AbortSignal): Promise<readonly string[]>
  /** The households that this node relays for. Undefined if it can't have any. */
  households: Pick<HouseholdRelay, 'serve' | 'admit'> | undefined
  /** The relays of this node's own household. */
  attachments: Pick<RelayAttachments, 'connectionTo'>
  log: Log
}

/** A request for a connection that may be relayed. */
export interface RelayedDial {
  peerId: string
  /**
   * Whether the connection is for Raft messages. If so, members relay it over connections that are
   * also reserved for Raft, so that bulk data does not delay it.
   */
  isReserved?: boolean
  /** Multiaddrs of the peer, in addition to the known ones. */
  addrs?: readonly string[]
  /** Whether members are asked to relay it, besides the relays that the peer announces. */
  asksMembers: boolean
}

/** Relays connections for others, accepts relayed connections, and dials peers through relays. */
export class Relay {
  readonly #parts: RelayComponents
  /**
   * Number of connections currently relayed through this node, keyed by the peer that opened them.
   * One extra entry counts all devices.
   */
  readonly #passing = new Map<string, number>()
  /** The running dials for shared connections, by peer id. */
  readonly #dials = new Map<string, Promise<Connection>>()

  constructor(parts: RelayComponents) {
    this.#parts = parts
  }

  /**
   * Starts serving the relay protocols, both as a relay and as the target of relayed connections.
   */
  async serve(node: Pick<Libp2p, 'handle'>): Promise<void> {
    const limit = (max: number) => ({ maxInboundStreams: max, maxOutboundStreams: max })
    await node.handle(HOP_PROTOCOL, (...args) => this.#onHop(...args), limit(PER_MEMBER_MAX))
    const stops = limit(PER_MEMBER_MAX + OF_DEVICES_MAX + HOUSEHOLD_CIRCUITS_MAX)
    await node.handle(STOP_PROTOCOL, (...args) => this.#onStop(...args), stops)
    await this.#parts.households?.serve(node)
  }

  /**
   * Checks whether the peer is a member and another connected member could act as a relay to it.
   */
  hasMemberRelayFor(peerId: string): boolean {
    return this.#parts.isMember(peerId) && this.#relaysFor(peerId, false).length > 0
  }

  /**
   * Connects to a peer through a member, or through one of the relays that it announces. Concurrent
   * callers share a connection, unless it is reserved.
   *
   * @throws AggregateError with the error of each relay, which is empty if the peer has none
   */
  async dial(target: RelayedDial, signal: AbortSignal): Promise<Connection> {
    const { peerId, isReserved } = target
    if (isReserved) return this.#dial(target, signal)
    for (let running = this.#dials.get(peerId); running; running = this.#dials.get(peerId)) {
      const shared = await raceSignal(
        running.catch(() => undefined),
        signal,
      )
      if (shared !== undefined) return shared
    }
    const dialling = this.#dial(target, signal).finally(() => this.#dials.delete(peerId))
    this.#dials.set(peerId, dialling)
    return dialling
  }

  async #dial(target: RelayedDial, signal: AbortSignal): Promise<Connection> {
    const { peerId, isReserved = false, addrs = [], asksMembers } = target
    const { connector, addrsOf, attachments, isMember, connections } = this.#parts
    const through =
      (relay: Connection): DialRoute =>
      (signal) =>
        dialThrough(relay, peerId, connector().upgrader, signal)
    const members = asksMembers && isMember(peerId) ? this.#relaysFor(peerId, isReserved) : []
    const known = await raceSignal(addrsOf(peerId, signal), signal)
    const announced = relaysIn([...addrs, ...known]).map((relay): DialRoute => {
      const attached = attachments.connectionTo(relay.peerId)
      if (attached !== undefined) return through(attached)
      return (signal) => dialCircuit(connector(), relay, peerId, signal)
    })
    // Another caller may have connected during this one's wait for a direct connection.
    const opened = connections().find(
      (each) =>
        each.remotePeer.toString() === peerId &&
        each.status === 'open' &&
        !this.#parts.isReserved(each),
    )
    if (opened !== undefined && !isReserved) return opened
    return firstRoute([...members.slice(0, RELAYS_TRIED_MAX).map(through), ...announced], signal)
  }

  /** Handles a request to relay a connection. */
  async #onHop(stream: Stream, connection: Connection): Promise<void> {
    const source = connection.remotePeer.toString()
    let onward: Stream | undefined
    const deadline = new Deadline(HANDSHAKE_TIMEOUT_MS)
    const { signal } = deadline
    try {
      const messages = lpStream(stream, RELAY_MESSAGE)
      const target = decodeHopRequest(await messages.read({ signal }))
      const refuse = async (status: number) => {
        await stream.closeRead({ signal })
        await messages.write(encodeHopStatus(status), { signal })
        await stream.close({ signal })
      }
      if (target === undefined) return await refuse(RELAY_STATUS.reservationRefused)
      if (stream.status !== 'open') return
      const circuit = this.#admit(stream, connection, target)
      if (typeof circuit === 'number') return await refuse(circuit)
      onward = await circuit.next.newStream(STOP_PROTOCOL, { signal })
      circuit.onOpen?.(onward)
      const accepted = await this.#askTarget(onward, source, signal)
      if (accepted === undefined) return await refuse(RELAY_STATUS.connectionFailed)
      await messages.write(encodeHopStatus(RELAY_STATUS.ok), { signal })
      joinStreams(messages.unwrap(), accepted, circuit)
      this.#parts.log.debug({ peer: source, target }, 'relaying a connection')
    } catch (error) {
      onward?.abort(toDpsError(error))
      stream.abort(toDpsError(error))
    } finally {
      deadline.clear()
    }
  }

  /**
   * Decides about a circuit, which counts against the limits until `stream` closes.
   *
   * @returns the circuit, or the status with which to refuse it
   */
  #admit(stream: Stream, from: Connection, target: string): Circuit | number {
    const { isMember, isDevice, isReserved, households } = this.#parts
    const source = from.remotePeer.toString()
    const isAllowed = () => (isMember(source) || isDevice(source)) && isMember(target)
    if (!isAllowed()) {
      if (!from.direct || households === undefined) return RELAY_STATUS.permissionDenied
      const circuit = households.admit(stream, hostOf(from.remoteAddr), target)
      if (typeof circuit !== 'number')
        stream.addEventListener('close', circuit.release, { once: true })
      return circuit
    }
    if (!mayCarryCircuits(from)) return RELAY_STATUS.permissionDenied
    const limits = Object.entries(
      isMember(source)
        ? { [source]: PER_MEMBER_MAX }
        : { [source]: PER_DEVICE_MAX, [DEVICES]: OF_DEVICES_MAX },
    )
    if (limits.some(([key, max]) => (this.#passing.get(key) ?? 0) >= max))
      return RELAY_STATUS.resourceLimitExceeded
    const next = this.#connectionTo(target, isReserved(from), isDirect)
    if (next === undefined) return RELAY_STATUS.noReservation
    for (const [key] of limits) {
      this.#passing.set(key, (this.#passing.get(key) ?? 0) + 1)
      stream.addEventListener('close', () => this.#ended(key), { once: true })
    }
    return { next, isAllowed }
  }

  /** Handles an incoming connection that a member or one of this node's relays passes on. */
  async #onStop(stream: Stream, connection: Connection): Promise<void> {
    const deadline = new Deadline(HANDSHAKE_TIMEOUT_MS)
    const { signal } = deadline
    try {
      const messages = lpStream(stream, RELAY_MESSAGE)
      const source = decodeStopConnect(await messages.read({ signal }))
      // A source that is not a member has no more rights than any stranger until it presents a token.
      const relayId = connection.remotePeer.toString()
      const { isMember, attachments, connector } = this.#parts
      if (!isMember(relayId) && attachments.connectionTo(relayId) !== connection) {
        await messages.write(encodeStopStatus(RELAY_STATUS.permissionDenied), { signal })
        return await stream.close({ signal })
      }
      await messages.write(encodeStopStatus(RELAY_STATUS.ok), { signal })
      const relayed = relayedOver(messages.unwrap(), connection, source)
      await connector().upgrader.upgradeInbound(relayed, { signal })
    } catch (error) {
      stream.abort(toDpsError(error))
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
    const messages = lpStream(stream, RELAY_MESSAGE)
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
   * node dialled come first, because they are known to accept incoming connections, and those that
   * are relayed themselves come last.
   */
  #relaysFor(peerId: string, isReserved: boolean): Connection[] {
    const usable = this.#parts.connections().filter(mayCarryCircuits)
    const ranked = [...usable.filter(isDialled), ...usable.filter(isDirect), ...usable]
    return [...new Set(ranked.map(({ remotePeer }) => remotePeer.toString()))]
      .filter((relay) => relay !== peerId && this.#parts.isMember(relay))
      .flatMap(
        (relay) =>
          this.#connectionTo(relay, isReserved, isDirect) ??
          this.#connectionTo(relay, isReserved, mayCarryCircuits) ??
          [],
      )
  }

  /**
   * Returns a suitable connection to the member, preferring one whose reserved state matches
   * `isReserved`.
   */
  #connectionTo(
    peerId: string,
    isReserved: boolean,
    isSuitable: (connection: Connection) => boolean,
  ): Connection | undefined {
    const open = this.#parts
      .connections()
      .filter((each) => each.status === 'open' && each.remotePeer.toString() === peerId)
      .filter(isSuitable)
    return open.find((one) => this.#parts.isReserved(one) === isReserved) ?? open[0]
  }
}

function isDirect({ direct }: Connection): boolean {
  return direct
}

/**
 * Checks whether a member may be asked for a circuit on this connection. It may itself be relayed
 * once, because protected disks are reached through their host, and the host through its relay.
 */
function mayCarryCircuits({ direct, remoteAddr }: Connection): boolean {
  return direct || relayIn(remoteAddr.toString()) !== undefined
}
