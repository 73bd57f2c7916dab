/** Requests between members, and from nodes that want to join. Raft's own messages use another protocol. */
import { createHash } from 'node:crypto'
import { type AbortOptions, type Clock, DpsError } from '../../base/index.js'
import type { Log } from '../../observability/index.js'
import { type NodeId, nodeIdOf, peerOf } from '../../raft/index.js'
import type { Authority } from '../authority/authority.js'
import { programLevel, readFeatureLevel } from '../machine/feature-level.js'
import {
  type Admission,
  decodeAdmission,
  decodeJoinRequest,
  decodeProbe,
  decodeProbeRequest,
  decodeStanding,
  decodeStandingRequest,
  encodeAdmission,
  encodeJoinRequest,
  encodeProbe,
  encodeProbeRequest,
  encodeStanding,
  encodeStandingRequest,
  type JoinApplication,
  type Probe,
  type Standing,
} from './codec.js'
import { JoinGate } from './gate.js'
import type { ClusterMembership } from './membership.js'
import { readCluster } from './records.js'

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
  /** Answered by `MemberKeys`. */
  historyKey: 'historyKey',
} as const

/** The network functions that a cluster needs. */
export interface ClusterNetwork {
  /** Sends a request on `/dps/cluster/1.0.0` and returns the answer. @throws as `CallClient.call` */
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
  /** Sends wake-up packets to these MAC addresses. */
  wake?(macs: readonly string[]): Promise<void>
}

/** A request for a handler. */
export interface ClusterCall {
  peer: string
  payload: Uint8Array
  signal: AbortSignal
}

const CALL_TIMEOUT_MS = 2_000
/** Long enough for an election before the joining node is admitted. */
const JOIN_TIMEOUT_MS = 20_000

/** Sends the requests. */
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

export interface MemberServerComponents {
  membership: ClusterMembership
  authority: Pick<Authority, 'execute' | 'read'>
  clock: Pick<Clock, 'monotonicMs'>
  log: Log
}

/** Answers the requests. */
export class MemberServer {
  readonly #components: MemberServerComponents
  readonly #gate: JoinGate

  constructor(components: MemberServerComponents) {
    this.#components = components
    this.#gate = new JoinGate(components.clock)
  }

  /** The handlers, for the server of the protocol. */
  handlers(): Record<string, (call: ClusterCall) => Promise<{ payload: Uint8Array }>> {
    const answer =
      (work: (call: ClusterCall) => Promise<Uint8Array>) => async (call: ClusterCall) => ({
        payload: await work(call),
      })
    return {
      [CLUSTER_METHOD.join]: answer((call) => this.join(call)),
      [CLUSTER_METHOD.probe]: answer((call) => this.probe(call)),
      [CLUSTER_METHOD.standing]: answer((call) => this.standing(call)),
    }
  }

  /** Checks the sender before the request is read. @throws PERMISSION_DENIED, RESOURCE_EXHAUSTED */
  admit({ peer, method }: { peer: string; method: string }): void {
    const { members } = this.#components.membership
    if (method === CLUSTER_METHOD.join) {
      this.#gate.pass(peer)
      return
    }
    if (members.isMember(peer)) return
    if (members.wasMember(peer)) {
      if (method === CLUSTER_METHOD.standing) return
      throw new DpsError('PERMISSION_DENIED', `peer ${peer} was removed from this cluster`, {
        hint: 'ask a member for an invitation: dps-node cluster invite',
      })
    }
    throw new DpsError('PERMISSION_DENIED', `peer ${peer} is not a member of this cluster`, {
      hint: 'ask a member for an invitation: dps-node cluster invite',
    })
  }

  /**
   * Handles the request of a node with an invitation token. Only the answer shows the sender anything of the
   * cluster.
   */
  async join({ peer, payload, signal }: ClusterCall): Promise<Uint8Array> {
    const { membership, authority, log } = this.#components
    const application = decodeJoinRequest(payload)
    const { current } = membership
    if (application.clusterId !== current.clusterId || current.removed) {
      throw new DpsError('NOT_FOUND', `this node is not in the cluster of the token`, {
        hint: 'ask a member for a new token: dps-node cluster invite',
      })
    }
    const view = await authority.read({ signal })
    const cluster = readCluster(view)
    if (cluster === undefined)
      throw new DpsError('UNAVAILABLE', 'the cluster is still being created')
    if (application.level < readFeatureLevel(view)) {
      throw new DpsError(
        'FAILED_PRECONDITION',
        'the members of this cluster run a newer dps-node than the joining node',
        { hint: 'update dps-node on the joining node' },
      )
    }
    if (
      application.bound &&
      !cluster.formerIds.includes(application.fromClusterId) &&
      !isSame(cluster, application)
    ) {
      throw new DpsError(
        'FAILED_PRECONDITION',
        'the joining node has files or other members that it would lose',
        {
          hint: 'import its files with: --import-under /imported',
        },
      )
    }
    const { incarnation } = await authority.execute(
      {
        type: 'admitNode',
        invitationId: application.invitationId,
        // The cluster knows only the hash. The secret itself must not get into the log.
        secretHash: createHash('sha256').update(application.secret).digest(),
        peerId: peer,
        name: application.name,
        zone: application.zone,
        addrs: application.addrs,
      },
      { signal },
    )
    const { kind, capacityBytes } = application
    if (kind !== 'full-time' || capacityBytes > 0) {
      // Before the answer, so that the node is never treated as a full-time one.
      const member = { peerId: peer, incarnation }
      await authority.execute({ type: 'setNode', ...member, kind, capacityBytes }, { signal })
    }
    log.info({ peer }, 'admitted a node by invitation')
    return encodeAdmission({
      clusterId: current.clusterId,
      nodeId: nodeIdOf(peer, incarnation),
      bootVoters: current.boot.voters,
      members: membership.members.addresses(),
      mode: cluster.mode,
    })
  }

  async probe({ payload }: ClusterCall): Promise<Uint8Array> {
    const { clusterId } = decodeProbeRequest(payload)
    return encodeProbe(this.probeHere(clusterId))
  }

  /** The state of this node's replica. @throws FAILED_PRECONDITION for another cluster */
  probeHere(clusterId: string): Probe {
    const { membership } = this.#components
    const { current } = membership
    if (clusterId !== current.clusterId) {
      throw new DpsError('FAILED_PRECONDITION', `this node is in cluster ${current.clusterId}`)
    }
    const status = membership.status()
    if (status === undefined) throw new DpsError('UNAVAILABLE', 'the replica is not open')
    const heard = [...status.members].flatMap(([nodeId, { match }]) => {
      const agoMs = nodeId === status.id ? 0 : status.heardMs.get(nodeId)
      if (agoMs === undefined) return []
      return [{ nodeId, agoMs: Math.round(agoMs), matchIndex: match }]
    })
    return {
      clusterId,
      nodeId: status.id,
      role: status.role,
      leader: status.leader,
      term: status.term,
      lastIndex: status.lastIndex,
      lastTerm: status.lastTerm,
      commitIndex: status.committed,
      appliedIndex: status.applied,
      heard,
      failed: status.state === 'failed',
      healing: status.healing,
      ...(status.diverged && { diverged: true }),
      level: programLevel(),
    }
  }

  async standing({ peer, payload }: ClusterCall): Promise<Uint8Array> {
    const { membership } = this.#components
    const asked = decodeStandingRequest(payload)
    const { members, current } = membership
    // This node knows nothing about other clusters, and answers a peer only about that peer.
    if (asked.clusterId !== current.clusterId || peerOf(asked.nodeId) !== peer) {
      throw new DpsError('FAILED_PRECONDITION', `this node is in cluster ${current.clusterId}`)
    }
    const member = !members.isGone(asked.nodeId)
    return encodeStanding({ member, members: member ? members.addresses() : [] })
  }
}

/**
 * True if the node was a member of this cluster before, or its join was interrupted. The cluster then has its
 * files.
 */
function isSame(cluster: { clusterId: string }, application: JoinApplication): boolean {
  return cluster.clusterId === application.fromClusterId
}
