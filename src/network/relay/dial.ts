/** The caller's side of circuit relay v2, which nodes and devices share. */
import type { Connection, Stream, Upgrader } from '@libp2p/interface'
import { lpStream } from '@libp2p/utils'
import { multiaddr } from '@multiformats/multiaddr'
import { DpsError, toDpsError } from '../../base/index.js'
import { type RelayAddress, relayIn, relayName } from '../../parsing/index.js'
import { parseMultiaddr, withoutPeer, withPeer } from '../addresses/multiaddrs.js'
import { AddressRace, type RaceComponents } from '../host/address-race.js'
import { hangUp, isDataStream } from '../host/reserved.js'
import { decodeHopStatus, encodeHopConnect, RELAY_STATUS } from './codec.js'
import { RelayedConnection } from './relayed-connection.js'

/** The protocol with which a peer asks the relay for a connection. */
export const HOP_PROTOCOL = '/libp2p/circuit/relay/0.2.0/hop'
export const RELAY_MESSAGE = { maxDataLength: 4096, maxBufferSize: 64 * 1024 }
/** Maximum number of relays of each kind that are tried for one connection. */
export const RELAYS_TRIED_MAX = 4

const ATTEMPT_MS = 15_000

/** Returns the distinct relays in a peer's multiaddrs, as many as are worth trying. */
export function relaysIn(addrs: readonly string[]): RelayAddress[] {
  const relays = addrs.flatMap((addr) => relayIn(addr) ?? [])
  const distinct = new Map(relays.map((relay) => [withPeer(relay.addr, relay.peerId), relay]))
  return [...distinct.values()].slice(0, RELAYS_TRIED_MAX)
}

/** Opens a new connection to a relay. libp2p's dial queue might return a stale or shared one. */
export async function dialRelay(
  connector: RaceComponents,
  { addr, peerId }: RelayAddress,
  signal: AbortSignal,
): Promise<Connection> {
  // This may throw, and a race that nobody awaits would end in an unhandled rejection.
  const target = parseMultiaddr(withPeer(addr, peerId))
  const race = new AddressRace(connector, { signal, attemptMs: ATTEMPT_MS })
  race.add([target])
  return race.winner
}

/**
 * Connects to a relay, and through it to a peer. Both connections end together.
 *
 * @throws UNAVAILABLE if the relay is unreachable or refuses
 */
export async function dialCircuit(
  connector: RaceComponents,
  relay: RelayAddress,
  peerId: string,
  signal: AbortSignal,
): Promise<Connection> {
  const hop = await dialRelay(connector, relay, signal).catch((cause) => {
    signal.throwIfAborted()
    throw new DpsError('UNAVAILABLE', `its relay ${relayName(relay)} is unreachable`, { cause })
  })
  const release = () => {
    // A relay that is also a node may have been asked for something else in the meantime.
    if (!hop.streams.some((stream) => isDataStream(stream) || isCircuit(stream)))
      void hangUp(hop, new DpsError('CANCELLED', 'the circuit has ended'))
  }
  try {
    const connection = await dialThrough(hop, peerId, connector.upgrader, signal)
    connection.addEventListener('close', release, { once: true })
    return connection
  } catch (error) {
    release()
    throw error
  }
}

function isCircuit({ protocol, writeStatus }: Stream): boolean {
  return protocol === HOP_PROTOCOL && writeStatus === 'writable'
}

/**
 * Connects to a peer through a relay that is already connected.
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
    const messages = lpStream(stream, RELAY_MESSAGE)
    await messages.write(encodeHopConnect(peerId), { signal })
    const status = decodeHopStatus(await messages.read({ signal }))
    if (status !== RELAY_STATUS.ok) {
      const isBusy = status === RELAY_STATUS.resourceLimitExceeded
      const why = isBusy ? 'the relay has too many connections' : 'it is not connected to the relay'
      throw new DpsError('UNAVAILABLE', why)
    }
    const relayed = relayedOver(messages.unwrap(), relay, peerId)
    return await upgrader.upgradeOutbound(relayed, { signal })
  } catch (error) {
    stream.abort(toDpsError(error))
    throw error
  }
}

/** Wraps a stream through `relay` as the transport of a connection to `peerId`. */
export function relayedOver(stream: Stream, relay: Connection, peerId: string): RelayedConnection {
  const relayAddr = withPeer(withoutPeer(relay.remoteAddr), relay.remotePeer.toString())
  return new RelayedConnection(stream, multiaddr(withPeer(`${relayAddr}/p2p-circuit`, peerId)))
}
