/**
 * Encodes and decodes AutoNAT and hole punching messages. See `protos/dps/network/v1/nat.proto`.
 * The decoders throw INVALID_ARGUMENT on malformed input.
 */
import type { PeerId } from '@libp2p/interface'
import { type Multiaddr, multiaddr } from '@multiformats/multiaddr'
import type { Uint8ArrayList } from 'uint8arraylist'
import { DpsError, decodeMessage } from '../../base/index.js'
import { AutoNatMessage, HolePunchMessage } from '../../wire/network/nat.js'

/** The `lpStream` options that limit the size of these messages. */
export const MESSAGE_LIMIT = { maxDataLength: 4096 }

export const DIAL_STATUS = { ok: 0, failed: 100, refused: 101 } as const
export const PUNCH_TYPE = { connect: 100, sync: 300 } as const
const AUTONAT_TYPE = { request: 0, response: 1 }

type Bytes = Uint8Array | Uint8ArrayList

export interface DialResult {
  status: number
  /** The address that was dialled. */
  addr?: Multiaddr
}

/** Encodes an AutoNAT request that asks a peer to dial this node at the given addresses. */
export function encodeDialRequest(peerId: PeerId, addrs: readonly Multiaddr[]): Uint8Array {
  const peer = {
    id: peerId.toMultihash().bytes as Uint8Array<ArrayBuffer>,
    addrs: addrs.map(bytesOf),
  }
  return AutoNatMessage.encode({ type: AUTONAT_TYPE.request, dial: { peer } })
}

/**
 * Decodes an AutoNAT request and returns the sender's addresses. The peer id in the message is
 * ignored, because the connection already authenticates the sender.
 */
export function decodeDialRequest(bytes: Bytes): Multiaddr[] {
  return decodeMessage('NAT traversal message', () =>
    (AutoNatMessage.decode(bytes).dial?.peer?.addrs ?? []).map(addrOf),
  )
}

/** Encodes an AutoNAT response with the outcome of the dial and the address that was tried. */
export function encodeDialResult({ status, addr }: DialResult): Uint8Array {
  const response = { status, ...(addr && { addr: bytesOf(addr) }) }
  return AutoNatMessage.encode({ type: AUTONAT_TYPE.response, response })
}

/** Decodes an AutoNAT response. A missing status is treated as a refusal. */
export function decodeDialResult(bytes: Bytes): DialResult {
  return decodeMessage('NAT traversal message', () => {
    const { status = DIAL_STATUS.refused, addr } = AutoNatMessage.decode(bytes).response ?? {}
    return { status, ...(addr && { addr: addrOf(addr) }) }
  })
}

/** Encodes a hole punching (DCUtR) message with one of the types in {@link PUNCH_TYPE}. */
export function encodePunch(type: number, addrs: readonly Multiaddr[] = []): Uint8Array {
  return HolePunchMessage.encode({ type, addrs: addrs.map(bytesOf) })
}

/**
 * Decodes a hole punching message and returns its addresses. Throws if the message is not of the
 * given type.
 */
export function decodePunch(type: number, bytes: Bytes): Multiaddr[] {
  const message = decodeMessage('NAT traversal message', () => HolePunchMessage.decode(bytes))
  if (message.type !== type)
    throw new DpsError('INVALID_ARGUMENT', 'unexpected hole punching message type')
  return decodeMessage('NAT traversal message', () => message.addrs.map(addrOf))
}

const bytesOf = (addr: Multiaddr) => addr.bytes as Uint8Array<ArrayBuffer>
const addrOf = (bytes: Uint8Array) => multiaddr(bytes)
