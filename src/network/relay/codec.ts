/**
 * Encodes and decodes the messages of libp2p's circuit relay v2. See
 * `protos/dps/network/v1/relay.proto`.
 */
import { peerIdFromMultihash, peerIdFromString } from '@libp2p/peer-id'
import { decode as decodeMultihash } from 'multiformats/hashes/digest'
import type { Uint8ArrayList } from 'uint8arraylist'
import { DpsError, decodeMessage } from '../../base/index.js'
import { HopMessage, type RelayPeer, StopMessage } from '../../wire/network/relay.js'

export const RELAY_STATUS = {
  ok: 100,
  reservationRefused: 200,
  permissionDenied: 202,
  connectionFailed: 203,
  noReservation: 204,
  resourceLimitExceeded: 201,
  malformedMessage: 400,
} as const

const HOP = { reserve: 0, connect: 1, status: 2 }
const STOP = { connect: 0, status: 1 }

type Bytes = Uint8Array | Uint8ArrayList

/** Encodes a request that asks a relay for a connection to `peerId`. */
export const encodeHopConnect = (peerId: string) =>
  HopMessage.encode({ type: HOP.connect, peer: peerTo(peerId) })

/** Encodes a relay's response to a connection request. `status` is one of {@link RELAY_STATUS}. */
export const encodeHopStatus = (status: number) => HopMessage.encode({ type: HOP.status, status })

/** Encodes the request with which a relay asks the target to accept a connection from `peerId`. */
export const encodeStopConnect = (peerId: string) =>
  StopMessage.encode({ type: STOP.connect, peer: peerTo(peerId) })

/** Encodes the target's response to a relay. `status` is one of {@link RELAY_STATUS}. */
export const encodeStopStatus = (status: number) =>
  StopMessage.encode({ type: STOP.status, status })

/**
 * Decodes a request sent to a relay. Returns the id of the target peer, or undefined if it asks for
 * a reservation.
 *
 * @throws INVALID_ARGUMENT if the message is malformed or of another type
 */
export function decodeHopRequest(bytes: Bytes): string | undefined {
  const { type, peer } = decodeMessage('relay message', () => HopMessage.decode(bytes))
  if (type === HOP.reserve) return undefined
  return peerFrom(type === HOP.connect ? peer : undefined)
}

/**
 * Decodes a relay's request to accept a connection, and returns the id of the peer that wants to
 * connect.
 *
 * @throws INVALID_ARGUMENT if the message is malformed or of another type
 */
export function decodeStopConnect(bytes: Bytes): string {
  const { type, peer } = decodeMessage('relay message', () => StopMessage.decode(bytes))
  return peerFrom(type === STOP.connect ? peer : undefined)
}

/**
 * Decodes a relay's response to a connection request and returns its status code, or 0 if it has
 * none.
 */
export const decodeHopStatus = (bytes: Bytes) =>
  decodeMessage('relay message', () => HopMessage.decode(bytes)).status ?? 0

/** Decodes the target's response to a relay and returns its status code, or 0 if it has none. */
export const decodeStopStatus = (bytes: Bytes) =>
  decodeMessage('relay message', () => StopMessage.decode(bytes)).status ?? 0

function peerTo(peerId: string): RelayPeer {
  return { id: peerIdFromString(peerId).toMultihash().bytes as Uint8Array<ArrayBuffer> }
}

function peerFrom(peer: RelayPeer | undefined): string {
  if (peer === undefined)
    throw new DpsError('INVALID_ARGUMENT', 'relay: expected a connect request with a peer id')
  return decodeMessage('relay message', () =>
    peerIdFromMultihash(decodeMultihash(peer.id)).toString(),
  )
}
