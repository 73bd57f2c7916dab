/** Protocols between a device and a node. See `protos/dps/device/v1/device.proto`. */
import { decodeMessage, protocolId, wireBytes } from '../base/index.js'
import { DeviceNotice, DeviceRequest } from '../wire/device/device.js'

/**
 * Id of the control protocol, on which the device presents its token and the node sends notices.
 */
export const DEVICE_PROTOCOL = protocolId('device')
/** Id of the protocol that tunnels the API. Each stream carries one API connection. */
export const DEVICE_API_PROTOCOL = protocolId('device-api')
/**
 * Interval between the notices that a node sends to a device. They serve as heartbeats, so that the
 * device can detect an unresponsive node.
 */
export const NOTICE_EVERY_MS = 3_000
/**
 * Interval between the status reports of a running device. It is shorter than the API's idle
 * connection timeout.
 */
export const REPORT_EVERY_MS = 30_000
/** Maximum size, in bytes, of the request in which a device reports the state of its sync pairs. */
export const REPORT_BYTES_MAX = 16 * 1024
/** Length, in characters, to which a sync pair's status message is truncated in a report. */
export const REPORT_MESSAGE_CHARS = 200
/**
 * Maximum number of nodes listed in a {@link NodeNotice}. A longer list would not help a device
 * find a reachable node.
 */
export const DEVICE_NODES_MAX = 64
/** Maximum number of addresses per node in a {@link NodeNotice}. */
export const DEVICE_ADDRS_MAX = 16

/** States that a device can report for a sync pair, ordered from most to least urgent. */
export const PAIR_STATES = [
  'asking',
  'stopped',
  'offline',
  'incomplete',
  'syncing',
  'paused',
  'synced',
] as const

/** The only message that a device sends on a stream of {@link DEVICE_PROTOCOL}. */
export interface DeviceHello {
  /** The device's token, or the token of its invitation. */
  token: string
  /** Id of the cluster that the device expects to reach. */
  clusterId: string
  /**
   * Requests the exchange of an invitation for a token. `secretHash` is the SHA-256 of the secret
   * that the device chose.
   */
  join?: { secretHash: Uint8Array; name: string } | undefined
  leave?: boolean
}

/** A cluster member as seen by a device. */
export interface KnownNode {
  peerId: string
  name: string
  /** Multiaddrs without the peer id. */
  addrs: string[]
}

const VERDICTS = ['accepted', 'unknown', 'otherCluster', 'failed'] as const

/**
 * A node's response to a {@link DeviceHello}. The node also resends it periodically as a heartbeat.
 */
export interface NodeNotice {
  /** Outcome of the hello. `unknown` means that the cluster has no such device or invitation. */
  verdict: (typeof VERDICTS)[number]
  /** Error message that explains a failure. */
  message: string
  clusterId: string
  hasQuorum: boolean
  isWitness: boolean
  /** The name of the device. */
  name: string
  /** The members of the cluster. Empty if the list has not changed since the previous notice. */
  nodes: KnownNode[]
}

/** Encodes a device's hello message as protobuf. */
export function encodeHello({ join, ...hello }: DeviceHello): Uint8Array {
  return DeviceRequest.encode({
    ...hello,
    ...(join && { join: { name: join.name, secretHash: wireBytes(join.secretHash) } }),
  })
}

/**
 * Decodes a device's hello message.
 *
 * @throws INVALID_ARGUMENT if the bytes are malformed
 */
export function decodeHello(bytes: Uint8Array): DeviceHello {
  return decodeMessage('request of a device', () => DeviceRequest.decode(bytes))
}

/** Encodes a node's notice as protobuf. Omitted fields get their default values. */
export function encodeNotice(notice: Partial<NodeNotice> & Pick<NodeNotice, 'verdict'>) {
  return DeviceNotice.encode({ ...notice, verdict: VERDICTS.indexOf(notice.verdict) + 1 })
}

/**
 * Decodes a node's notice. An unknown verdict, which a newer node may send, is mapped to `failed`.
 *
 * @throws INVALID_ARGUMENT if the bytes are malformed
 */
export function decodeNotice(bytes: Uint8Array): NodeNotice {
  const limits = { nodes: DEVICE_NODES_MAX, nodes$: { addrs: DEVICE_ADDRS_MAX } }
  const notice = decodeMessage('notice of a node', () => DeviceNotice.decode(bytes, { limits }))
  return { ...notice, verdict: VERDICTS[notice.verdict - 1] ?? 'failed' }
}
