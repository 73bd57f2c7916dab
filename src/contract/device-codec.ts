/** The protocols between a device and a node, see `protos/dps/device/v1/device.proto`. */
import { decodeMessage, protocolId, wireBytes } from '../base/index.js'
import { DeviceNotice, DeviceRequest } from '../wire/device/device.js'

/** The device shows its token, and the node sends notices. */
export const DEVICE_PROTOCOL = protocolId('device')
/** Each stream carries one connection of the API. */
export const DEVICE_API_PROTOCOL = protocolId('device-api')
/** Time between two notices. They are heartbeats: a device that gets none knows that the node doesn't answer. */
export const NOTICE_EVERY_MS = 3_000
/** Time between two reports of a running device. Less than the API keeps an idle connection open. */
export const REPORT_EVERY_MS = 30_000
/** Largest size of the request in which a device reports the state of its pairs. */
export const REPORT_BYTES_MAX = 16 * 1024
/** The message of a pair is cut to this length. */
export const REPORT_MESSAGE_CHARS = 200
/** Largest number of nodes in a notice. More don't help a device to find one that answers. */
export const DEVICE_NODES_MAX = 64
/** Largest number of addresses of one node in a notice. */
export const DEVICE_ADDRS_MAX = 16

/** The states that a device reports for a sync pair, the most urgent first. */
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
  /** The token of the device, or that of its invitation. */
  token: string
  /** The cluster that the device expects. */
  clusterId: string
  /** Exchanges an invitation for a token. `secretHash` is the SHA-256 of the secret that the device has chosen. */
  join?: { secretHash: Uint8Array; name: string } | undefined
  leave?: boolean
}

/** A member of the cluster, as a device knows it. */
export interface KnownNode {
  peerId: string
  name: string
  /** Multiaddrs without the peer id. */
  addrs: string[]
}

const VERDICTS = ['accepted', 'unknown', 'otherCluster', 'failed'] as const

/** A node's answer to a {@link DeviceHello}, and its heartbeat afterwards. */
export interface NodeNotice {
  /** `unknown`: the cluster has no such device or invitation. */
  verdict: (typeof VERDICTS)[number]
  /** The reason of a failure. */
  message: string
  clusterId: string
  hasQuorum: boolean
  isWitness: boolean
  /** The name of the device. */
  name: string
  /** Empty if they have not changed. */
  nodes: KnownNode[]
}

export function encodeHello({ join, ...hello }: DeviceHello): Uint8Array {
  return DeviceRequest.encode({
    ...hello,
    ...(join && { join: { name: join.name, secretHash: wireBytes(join.secretHash) } }),
  })
}

/** @throws INVALID_ARGUMENT if the bytes are malformed */
export function decodeHello(bytes: Uint8Array): DeviceHello {
  return decodeMessage('request of a device', () => DeviceRequest.decode(bytes))
}

export function encodeNotice(notice: Partial<NodeNotice> & Pick<NodeNotice, 'verdict'>) {
  return DeviceNotice.encode({ ...notice, verdict: VERDICTS.indexOf(notice.verdict) + 1 })
}

/** An unknown verdict, as a newer node may send it, becomes `failed`. @throws INVALID_ARGUMENT if it is malformed */
export function decodeNotice(bytes: Uint8Array): NodeNotice {
  const limits = { nodes: DEVICE_NODES_MAX, nodes$: { addrs: DEVICE_ADDRS_MAX } }
  const notice = decodeMessage('notice of a node', () => DeviceNotice.decode(bytes, { limits }))
  return { ...notice, verdict: VERDICTS[notice.verdict - 1] ?? 'failed' }
}
