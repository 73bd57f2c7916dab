/** Sends requests to other members, and those of a node that wants to join. Raft's own messages use another protocol. */
import type { AbortOptions } from '../../base/index.js'
import type { NodeId } from '../../raft/index.js'
import {
  type Admission,
  decodeAdmission,
  decodeProbe,
  decodeStanding,
  encodeJoinRequest,
  encodeProbeRequest,
  encodeStandingRequest,
  type JoinApplication,
  type Probe,
  type Standing,
} from '../members/index.js'

/** Methods of the protocol `/dps/cluster`. */
export const CLUSTER_METHOD = {
  join: 'join',
  probe: 'probe',
  standing: 'standing',
  /** Answered by `NodeReports`. */
  report: 'report',
  /** Answered by `PageCalls`. */
  pages: 'pages',
  /** Answered by `Drills`. */
  drill: 'drill',
  /** Answered by `DeviceContacts`. */
  devices: 'devices',
  /** Answered by `MemberKeys`. */
  historyKey: 'historyKey',
} as const

/** The network functions that a cluster needs. */
export interface ClusterNetwork {
  /** Sends a request on `/dps/cluster` and returns the answer. @throws as `CallClient.call` */
  call(
    peerId: string,
    method: string,
    payload: Uint8Array,
    options: AbortOptions & { timeoutMs: number },
  ): Promise<Uint8Array>
  /** Replaces the known addresses of a peer. */
  learn(peerId: string, addrs: readonly string[]): Promise<void>
  /** The addresses of this node for other peers: multiaddrs without the peer id. */
  addrs(): readonly string[]
  /** The MAC addresses of this machine. */
  macs?(): readonly string[]
}

/** A request on `/dps/cluster`, as its handler receives it. `peer` is the caller's peer id. */
export interface ClusterCall {
  peer: string
  payload: Uint8Array
  signal: AbortSignal
}

const CALL_TIMEOUT_MS = 2_000
/** Long enough for an election before the joining node is admitted. */
const JOIN_TIMEOUT_MS = 20_000

/** Sends requests on `/dps/cluster`. Every method throws the errors of `CallClient.call`. */
export class MemberClient {
  readonly #network: ClusterNetwork

  constructor(network: ClusterNetwork) {
    this.#network = network
  }

  /** Asks a member for the state of its replica. */
  async probe(
    peerId: string,
    clusterId: string,
    options: AbortOptions & { timeoutMs?: number } = {},
  ): Promise<Probe> {
    const { signal, timeoutMs = CALL_TIMEOUT_MS } = options
    const payload = encodeProbeRequest(clusterId)
    return decodeProbe(await this.#call(peerId, CLUSTER_METHOD.probe, payload, timeoutMs, signal))
  }

  /** Asks another node whether this node is still a member. */
  async standing(
    peerId: string,
    self: { clusterId: string; nodeId: NodeId },
    { signal }: AbortOptions = {},
  ): Promise<Standing> {
    const payload = encodeStandingRequest(self.clusterId, self.nodeId)
    const { standing } = CLUSTER_METHOD
    return decodeStanding(await this.#call(peerId, standing, payload, CALL_TIMEOUT_MS, signal))
  }

  /** Asks a member to admit this node to its cluster. */
  async join(
    peerId: string,
    application: JoinApplication,
    { signal }: AbortOptions = {},
  ): Promise<Admission> {
    const payload = encodeJoinRequest(application)
    const { join } = CLUSTER_METHOD
    return decodeAdmission(await this.#call(peerId, join, payload, JOIN_TIMEOUT_MS, signal))
  }

  #call(
    peerId: string,
    method: string,
    payload: Uint8Array,
    timeoutMs: number,
    signal: AbortSignal | undefined,
  ): Promise<Uint8Array> {
    const options = { timeoutMs, ...(signal === undefined ? {} : { signal }) }
    return this.#network.call(peerId, method, payload, options)
  }
}
