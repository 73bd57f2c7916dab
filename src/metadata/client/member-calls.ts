/**
 * Sends requests to the members of a cluster, from other members and from nodes that want to join.
 * Raft messages use a separate protocol.
 */
import type { AbortOptions } from '../../base/index.js'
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
  type StandingQuery,
} from '../members/index.js'

/** Method names of the `/dps/cluster` protocol. */
export const CLUSTER_METHOD = {
  join: 'join',
  probe: 'probe',
  standing: 'standing',
  /** Exchanges disk space reports between members. Handled by `NodeReports`. */
  report: 'report',
  /** Requests pages of the metadata history. Handled by `PageCalls`. */
  pages: 'pages',
  /** Starts a failure drill on a member. Handled by `Drills`. */
  drill: 'drill',
  /** Asks a member for its last contact with each device. Handled by `DeviceContacts`. */
  devices: 'devices',
  /** Requests a key of the encrypted history. Handled by `MemberKeys`. */
  historyKey: 'historyKey',
} as const

/** The network operations that the cluster depends on. */
export interface ClusterNetwork {
  /**
   * Sends a request on `/dps/cluster` and returns the response.
   *
   * @throws the same errors as `CallClient.call`
   */
  call(
    peerId: string,
    method: string,
    payload: Uint8Array,
    options: AbortOptions & { timeoutMs: number },
  ): Promise<Uint8Array>
  /** Replaces the known addresses of a peer. */
  learn(peerId: string, addrs: readonly string[]): Promise<void>
  /**
   * Returns the addresses at which peers can reach this node, as multiaddrs without the peer id.
   */
  addrs(): readonly string[]
  /** Returns the MAC addresses of this machine. */
  macs?(): readonly string[]
}

/** An incoming request on `/dps/cluster`. `peer` is the peer id of the caller. */
export interface ClusterCall {
  peer: string
  payload: Uint8Array
  signal: AbortSignal
}

const CALL_TIMEOUT_MS = 2_000
/** Timeout of a join request. It allows for a leader election before the node is admitted. */
const JOIN_TIMEOUT_MS = 20_000

/** Sends requests on `/dps/cluster`. Every method throws the errors of `CallClient.call`. */
export class MemberClient {
  readonly #network: ClusterNetwork

  constructor(network: ClusterNetwork) {
    this.#network = network
  }

  /** Asks a member for the status of its replica, such as its role, term and log position. */
  async probe(
    peerId: string,
    clusterId: string,
    options: AbortOptions & { timeoutMs?: number } = {},
  ): Promise<Probe> {
    const { signal, timeoutMs = CALL_TIMEOUT_MS } = options
    const payload = encodeProbeRequest(clusterId)
    return decodeProbe(await this.#call(peerId, CLUSTER_METHOD.probe, payload, timeoutMs, signal))
  }

  /** Asks another node whether this node is still a member of the cluster. */
  async standing(
    peerId: string,
    query: StandingQuery,
    { signal }: AbortOptions = {},
  ): Promise<Standing> {
    const payload = encodeStandingRequest(query)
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
