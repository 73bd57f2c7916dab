/** Handles requests from other members and from nodes that want to join. */

import { createHash } from 'node:crypto'
import { type AbortOptions, type Clock, DpsError, delay } from '../../base/index.js'
import type { Log } from '../../observability/index.js'
import { nodeIdOf, peerOf } from '../../raft/index.js'
import { CLUSTER_METHOD, type ClusterCall, type StateClient } from '../client/index.js'
import {
  areRelated,
  decodeJoinRequest,
  decodeProbeRequest,
  decodeStandingRequest,
  encodeAdmission,
  encodeProbe,
  encodeStanding,
  lineageOf,
  type Probe,
  readCluster,
  readInvitation,
  readNode,
  runsOnOneMachine,
  type StandingQuery,
} from '../members/index.js'
import { programLevel, readFeatureLevel, WRITABLE_LEVEL } from '../state-machine/index.js'
import { mayManage } from '../users/index.js'
import { listVaults } from '../vaults/index.js'
import { JoinRateLimiter } from './gate.js'
import type { ClusterMembership } from './membership.js'

export interface MemberServerComponents {
  membership: ClusterMembership
  metadata: StateClient
  /** Creates an invitation for one node, and returns its token. */
  invite(options: AbortOptions): Promise<string>
  clock: Pick<Clock, 'monotonicMs' | 'now'>
  log: Log
}

const POLL_MS = 50
const POLLS_MAX = 200

/**
 * Serves the `join`, `probe` and `standing` methods of `/dps/cluster`, and decides which peers may
 * call the protocol.
 */
export class MemberServer {
  readonly #components: MemberServerComponents
  readonly #gate: JoinRateLimiter

  constructor(components: MemberServerComponents) {
    this.#components = components
    this.#gate = new JoinRateLimiter(components.clock)
  }

  /** Returns the request handlers, keyed by method name, for the protocol's server. */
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

  /**
   * Authorizes the sender of a request before the request is read.
   *
   * @throws PERMISSION_DENIED if the sender is not a member and the method requires one
   * @throws RESOURCE_EXHAUSTED if there have been too many join attempts
   */
  admit({ peer, method }: { peer: string; method: string }): void {
    const { members, replica, current } = this.#components.membership
    if (method === CLUSTER_METHOD.join) {
      this.#gate.pass(peer)
      return
    }
    // Check the state directly, because the in-memory member list lags behind it and this node may
    // already have the new keys.
    const isLockedOut =
      method === CLUSTER_METHOD.historyKey &&
      replica !== undefined &&
      readNode(replica.machine, peer)?.isLost
    if (members.isMember(peer) && !isLockedOut) return
    const wasKnown = members.wasMember(peer) || current.formerPeers?.includes(peer)
    if (wasKnown && method === CLUSTER_METHOD.standing) return
    if (members.wasMember(peer)) {
      throw new DpsError('PERMISSION_DENIED', `peer ${peer} was removed from this cluster`, {
        hint: 'ask a member for an invitation: dps-node cluster invite',
      })
    }
    throw new DpsError('PERMISSION_DENIED', `peer ${peer} is not a member of this cluster`, {
      hint: 'ask a member for an invitation: dps-node cluster invite',
    })
  }

  /**
   * Handles a join request from a node with an invitation token. The sender learns nothing about
   * the cluster other than what is in the response.
   */
  async join({ peer, payload, signal }: ClusterCall): Promise<Uint8Array> {
    const { membership, metadata, log } = this.#components
    const application = decodeJoinRequest(payload)
    const { current } = membership
    if (application.clusterId !== current.clusterId || current.removed) {
      throw new DpsError(
        'NOT_FOUND',
        'this node is not in the cluster that issued the invitation',
        {
          hint: 'ask a member for a new invitation: dps-node cluster invite',
        },
      )
    }
    const view = await metadata.read({ signal })
    const cluster = readCluster(view)
    if (cluster === undefined)
      throw new DpsError('UNAVAILABLE', 'the cluster is still being created')
    if (application.level < Math.max(WRITABLE_LEVEL, readFeatureLevel(view))) {
      throw new DpsError(
        'FAILED_PRECONDITION',
        'the members of this cluster run a newer version of dps-node than the joining node',
        { hint: 'update dps-node on the joining node' },
      )
    }
    const { fromClusterId, formerIds = [] } = application
    if (application.bound && !areRelated(lineageOf(view), [...formerIds, fromClusterId])) {
      throw new DpsError(
        'FAILED_PRECONDITION',
        'the joining node has its own files or other members, which it would lose by joining',
        {
          hint: 'to keep the drive of the joining node, invite the other machine from there instead. Joining replaces that drive, and loses its users, links, devices, tokens, S3 keys, settings, history, trash and earlier versions. If it has other members or protected disks, first run `dps-node cluster leave` or `dps-node disk retire DIR`. To join anyway, import its current files with: --import-under /imported',
        },
      )
    }
    const { inviter } = readInvitation(view, application.invitationId) ?? {}
    if (!mayManage(view, inviter, this.#components.clock.now())) {
      throw new DpsError(
        'PERMISSION_DENIED',
        'this invitation is no longer valid because its creator has lost admin rights',
        {
          hint: 'ask for a new one: dps-node cluster invite',
        },
      )
    }
    // Wait for a pending revocation: a node that has just left is rejected until the leader has
    // revoked its credentials.
    for (let polls = 0; polls < POLLS_MAX && readNode(view, peer)?.revocation; polls++) {
      await delay(POLL_MS, { signal })
    }
    const earlier = readNode(view, peer)
    const { incarnation } = await metadata.execute(
      {
        type: 'admitNode',
        invitationId: application.invitationId,
        // Send only the hash, because the secret itself must never be written to the log.
        secretHash: createHash('sha256').update(application.secret).digest(),
        peerId: peer,
        name: application.name,
        zone: application.zone,
        addrs: application.addrs,
      },
      { signal },
    )
    const { capacityBytes, disk, prefersSpare } = application
    const others = membership.members.records.filter(({ peerId }) => peerId !== peer)
    const kind = prefersSpare && runsOnOneMachine(others) ? 'part-time' : application.kind
    // Record the node's machine and kind before responding, so that it is never treated as a
    // separate full-time machine.
    const member = { peerId: peer, incarnation }
    if (disk !== undefined)
      await metadata.execute({ type: 'setNodeMachine', ...member, ...disk }, { signal })
    // A member that rejoins keeps the name and zone that an admin has given it.
    const named = earlier?.state !== 'removed' && {
      ...(earlier?.isNameSet && { name: earlier.name }),
      ...(earlier?.isZoneSet && { zone: earlier.zone }),
    }
    const changes = { kind, capacityBytes, ...named }
    if (kind !== 'full-time' || capacityBytes > 0 || 'name' in changes || 'zone' in changes)
      await metadata.execute({ type: 'setNode', ...member, ...changes }, { signal })
    log.info({ peer }, 'admitted a node by invitation')
    return encodeAdmission({
      clusterId: current.clusterId,
      nodeId: nodeIdOf(peer, incarnation),
      bootVoters: current.boot.voters,
      members: membership.members.addresses(),
      mode: cluster.mode,
    })
  }

  /** Handles a probe request by returning the encoded status of this node's replica. */
  async probe({ payload }: ClusterCall): Promise<Uint8Array> {
    const { clusterId } = decodeProbeRequest(payload)
    return encodeProbe(this.probeHere(clusterId))
  }

  /**
   * Returns the status of this node's replica, as reported to other members.
   *
   * @throws FAILED_PRECONDITION if `clusterId` is not this node's cluster
   */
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

  /**
   * Handles a peer's request to check whether it is still a member, and whether its cluster was
   * recovered without it.
   */
  async standing({ peer, payload, signal }: ClusterCall): Promise<Uint8Array> {
    const { membership, invite } = this.#components
    const asked = decodeStandingRequest(payload)
    const { members, current, leader } = membership
    const isSuperseded = this.#supersedes(asked)
    // A peer may only ask about itself.
    const isKnown = members.isMember(peer) || members.wasMember(peer)
    const isOwn = isKnown && asked.clusterId === current.clusterId
    if (!(isSuperseded || isOwn) || peerOf(asked.nodeId) !== peer)
      throw new DpsError('FAILED_PRECONDITION', `this node is in cluster ${current.clusterId}`)
    const record = members.records.find(({ peerId }) => peerId === peer)
    const isInvited = asked.wantsInvitation && leader && members.isMember(peer) && !record?.leaving
    const invitation = isInvited ? await invite({ signal }) : undefined
    if (!isSuperseded) {
      const member = !members.isGone(asked.nodeId)
      return encodeStanding({ member, members: member ? members.addresses() : [], invitation })
    }
    const isPredecessor = membership.lineage.at(-2) === asked.clusterId
    // The peer was not removed, and must keep its replica, which has the newer files.
    return encodeStanding({
      member: true,
      members: [],
      supersededAt: isPredecessor ? (current.recoveredAt ?? 0) : 0,
      invitation,
      ...(leader === undefined && { isLeaderless: true }),
    })
  }

  /**
   * Checks whether a peer's cluster must become read-only in favour of this one. That is so if this
   * cluster was recovered from it, or if both were recovered from the same one and this one has a
   * leader. If both have one, the longer log wins, so that both sides come to the same result.
   */
  #supersedes({ clusterId, formerIds = [], lastIndex = 0 }: StandingQuery): boolean {
    const { current, replica, lineage, leader } = this.#components.membership
    const theirs = [...formerIds, clusterId]
    if (replica === undefined || current.diverged || theirs.includes(current.clusterId))
      return false
    // Until it has taken over its vault, a rebuilt cluster may be a rehearsal.
    const isRehearsal =
      current.recoveredAt === undefined &&
      listVaults(replica.machine).some(({ settings }) => settings.isReadOnly)
    if (isRehearsal) return false
    if (lineage.includes(clusterId)) return true
    const lead = replica.runner.status().lastIndex - lastIndex
    const isAhead = lead > 0 || (lead === 0 && current.clusterId < clusterId)
    return leader !== undefined && isAhead && areRelated(lineage, theirs)
  }
}
