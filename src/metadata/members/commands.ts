/**
 * The state machine commands that create a cluster, manage invitations, and add, update and remove
 * members.
 *
 * These commands change only the cluster, node and invitation records. They never touch the Raft
 * configuration: the leader's membership worker reconciles that with the records. A removal
 * therefore has two steps. `retireNode` marks the record as leaving, and `forgetNode` marks it as
 * removed once the node is out of the configuration. The record itself is kept, so that the cluster
 * still recognizes former members and nodes that were reported as lost.
 *
 * Every join gets a new incarnation number, and with it a new Raft id, because a node that rejoins
 * may have lost the record of its earlier votes. Commands address a member by peer id and
 * incarnation, so a delayed command can't affect a node that has rejoined since. Reporting a node
 * as lost deliberately applies to any incarnation.
 *
 * Invitations are checked and counted inside `admitNode`, so concurrent joins can't exceed the
 * number of uses. Only the hash of an invitation's secret ever reaches the log or the state.
 */

import { DpsError } from '../../base/index.js'
import * as wire from '../../wire/state/messages.js'
import type { ClusterRecord, NodeRecord, Revocation } from '../../wire/state/types.js'
import {
  type ApplyContext,
  defineCommand,
  type Getter,
  lifetimeText,
  limitText,
  putRollback,
  withValues,
} from '../state-machine/index.js'
import {
  CLUSTER_KEY,
  CLUSTER_RECORD,
  INVITATION_RECORDS,
  invitationKey,
  isUnseen,
  type MemberId,
  NODE_RECORDS,
  newNode,
  nodeKey,
  nodeText,
  readCluster,
  readInvitation,
  readNode,
  withFormer,
} from './records.js'
import { REVOCATIONS } from './types.js'

const INVITATION_USES_MAX = 1000
const INVITATION_TTL_MS_MAX = 30 * 24 * 3_600_000
const ASK_AGAIN = 'ask a member for a new one: dps-node cluster invite'

/**
 * Creates the cluster record and the record of its first member. It is idempotent for the same
 * cluster, because every new leader may propose it.
 */
const foundCluster = defineCommand({
  type: 'foundCluster',
  tag: 20,
  request: wire.FoundCluster,
  audit: null,
  apply: ({ view, timeMs }, command) => {
    const { clusterId, mode, peerId, incarnation, name, zone, addrs } = command
    const found = readCluster(view)
    if (found !== undefined) {
      if (found.clusterId === clusterId) return {}
      throw new DpsError(
        'FAILED_PRECONDITION',
        `this cluster already has the id ${found.clusterId}`,
      )
    }
    put(view, {
      clusterId,
      mode,
      createdAtMs: timeMs,
      formerIds: [],
      nextIncarnation: incarnation + 1,
    })
    putNode(view, newNode({ peerId, incarnation, name, zone, addrs }, timeMs))
    return {}
  },
})

const createInvitation = defineCommand({
  type: 'createInvitation',
  tag: 21,
  request: wire.CreateInvitation,
  result: wire.Deadline,
  check: ({ usesMax, ttlMs }) => {
    if (usesMax < 1 || usesMax > INVITATION_USES_MAX) {
      throw new DpsError(
        'INVALID_ARGUMENT',
        `an invitation must allow between 1 and ${INVITATION_USES_MAX} uses, but ${usesMax} were requested`,
      )
    }
    if (ttlMs < 1 || ttlMs > INVITATION_TTL_MS_MAX) {
      throw new DpsError('INVALID_ARGUMENT', 'an invitation can be valid for at most 30 days')
    }
  },
  audit: ({ id, ttlMs, usesMax }) => ({
    subject: withValues(id, [lifetimeText(ttlMs), usesMax === 1 ? 'once' : `${usesMax} times`]),
  }),
  apply: ({ view, timeMs, caller }, { id, secretHash, ttlMs, usesMax, createdBy }) => {
    clusterOf(view)
    if (readInvitation(view, id) !== undefined) {
      throw new DpsError('ALREADY_EXISTS', `invitation ${id} already exists`)
    }
    const expiresAtMs = timeMs + ttlMs
    const invitation = { id, secretHash, expiresAtMs, usesMax, usedBy: [], createdBy }
    view.put(invitationKey(id), INVITATION_RECORDS.encode({ ...invitation, inviter: caller }))
    return { expiresAtMs }
  },
})

/**
 * Admits a node that presents a valid invitation. Each join gets a new incarnation, and therefore a
 * new Raft id, so that two joins never act under the same id if a response is lost and the node
 * joins again. The new record replaces that of any earlier incarnation.
 */
const admitNode = defineCommand({
  type: 'admitNode',
  tag: 22,
  request: wire.AdmitNode,
  result: wire.AdmitNodeResult,
  audit: ({ name, peerId, invitationId }) => ({
    subject: `${name} (${peerId}): invitation ${invitationId}`,
  }),
  apply: ({ view, timeMs }, { invitationId, secretHash, ...described }) => {
    const cluster = clusterOf(view)
    const invitation = readInvitation(view, invitationId)
    // Use the same error for both cases, so that it doesn't reveal which ids exist.
    if (invitation === undefined || !isSame(invitation.secretHash, secretHash)) {
      throw refused('this invitation is not valid for this cluster')
    }
    if (timeMs >= invitation.expiresAtMs) throw refused('this invitation has expired')
    const { peerId } = described
    const { usedBy } = invitation
    const earlier = readNode(view, peerId)
    if (earlier?.isLost) {
      throw new DpsError('PERMISSION_DENIED', 'this node was reported as lost', {
        hint: 'if you have the machine back, save its files and then join with a new data directory',
      })
    }
    // The leader is about to revoke the invitations of such nodes. A join would also overwrite the
    // pending revocation in the node's record.
    if (earlier?.revocation !== undefined) throw refused('this node is still being removed')
    if (readNode(view, invitation.createdBy)?.revocation !== undefined) {
      throw refused('the node that created this invitation has been removed')
    }
    const isStillIn = earlier !== undefined && earlier.state !== 'removed' && !earlier.leaving
    // A member may repeat its join without consuming another use, because the first response may
    // have been lost. If the node has been removed since, the join counts as a new use.
    if (!(isStillIn && usedBy.includes(peerId))) {
      if (usedBy.length >= invitation.usesMax) throw refused('this invitation has been used up')
      const used = { ...invitation, usedBy: [...usedBy, peerId] }
      view.put(invitationKey(invitationId), INVITATION_RECORDS.encode(used))
    }
    const incarnation = cluster.nextIncarnation
    put(view, { ...cluster, nextIncarnation: incarnation + 1 })
    putNode(view, newNode({ ...described, incarnation }, timeMs))
    return { incarnation }
  },
})

const describeNode = defineCommand({
  type: 'describeNode',
  tag: 23,
  request: wire.DescribeNode,
  // Audit a rename, because audit entries identify nodes by name.
  audit: ({ peerId, name }, before) => {
    const node = readNode(before, peerId)
    if (node === undefined || node.isNameSet || node.name === name) return undefined
    return { action: 'renameNode', subject: withValues(nodeText(before, peerId), [name]) }
  },
  apply: ({ view }, { name, zone, addrs, ...member }) => {
    const node = memberOf(view, member)
    putNode(view, {
      ...node,
      name: node.isNameSet ? node.name : name,
      zone: node.isZoneSet ? node.zone : zone,
      addrs,
    })
    return {}
  },
})

const observeNode = defineCommand({
  type: 'observeNode',
  tag: 24,
  request: wire.ObserveNode,
  audit: null,
  apply: ({ view, timeMs }, { state, ...member }) => {
    const node = memberOf(view, member)
    if (node.state !== state) putNode(view, { ...node, state, stateSinceMs: timeMs })
    return {}
  },
})

const setWantedRole = defineCommand({
  type: 'setWantedRole',
  tag: 25,
  request: wire.SetWantedRole,
  audit: ({ peerId, wantedRole }, before) => ({
    action: 'setNodeRole',
    subject: withValues(nodeText(before, peerId), [wantedRole]),
  }),
  apply: ({ view }, { wantedRole, ...member }) => {
    const node = memberOf(view, member)
    if (node.isLost) {
      throw new DpsError('FAILED_PRECONDITION', `node ${node.peerId} was reported as lost`)
    }
    // Setting a role cancels an earlier request to leave.
    putNode(view, { ...node, wantedRole, leaving: false, revocation: undefined })
    return {}
  },
})

/**
 * Marks a member as leaving, and records which of its credentials to revoke. For a node that has
 * already been removed, only reporting it as lost is accepted. Reporting it as lost again changes
 * nothing.
 */
const retireNode = defineCommand({
  type: 'retireNode',
  tag: 26,
  request: wire.RetireNode,
  audit: ({ peerId, revocation }, before) => ({
    action: 'removeNode',
    subject: withValues(nodeText(before, peerId), [revocation]),
  }),
  apply: ({ view }, { revocation, ...member }) => {
    if (revocation !== 'everything') {
      const node = memberOf(view, member)
      putNode(view, { ...node, leaving: true, revocation: widest(node.revocation, revocation) })
      return {}
    }
    // Match any incarnation, so that a node can't escape by rejoining in the meantime.
    const node = readNode(view, member.peerId) ?? memberOf(view, member)
    if (node.isLost) return {}
    putNode(view, { ...node, leaving: true, revocation, isLost: true })
    const cluster = clusterOf(view)
    put(view, { ...cluster, lostNodes: (cluster.lostNodes ?? 0) + 1 })
    return {}
  },
})

const forgetNode = defineCommand({
  type: 'forgetNode',
  tag: 27,
  request: wire.ForgetNode,
  audit: null,
  apply: ({ view, timeMs }, member) => {
    const node = memberOf(view, member)
    if (!node.leaving) {
      throw new DpsError('FAILED_PRECONDITION', `node ${member.peerId} is not being removed`)
    }
    putNode(view, { ...node, state: 'removed', stateSinceMs: timeMs })
    return {}
  },
})

/**
 * Gives a recovered cluster its new id, marks the lost members as removed, and records a rollback.
 * Idempotent.
 */
const refoundCluster = defineCommand({
  type: 'refoundCluster',
  tag: 28,
  request: wire.RefoundCluster,
  audit: ({ lost }, before) => ({
    action: 'recoverCluster',
    subject: `without ${lost.map((peerId) => nodeText(before, peerId)).join(', ')}`,
  }),
  apply: ({ view, index, timeMs }, { clusterId, formerId, peerId, incarnation, lost }) => {
    const cluster = clusterOf(view)
    if (cluster.clusterId === clusterId) return {}
    if (cluster.clusterId !== formerId) {
      throw new DpsError('FAILED_PRECONDITION', `this is cluster ${cluster.clusterId}`)
    }
    put(view, {
      ...cluster,
      clusterId,
      formerIds: withFormer(cluster.formerIds, formerId),
      nextIncarnation: Math.max(cluster.nextIncarnation, incarnation + 1),
    })
    putRollback(view, { generation: 1, id: clusterId, index })
    for (const id of lost) {
      const node = readNode(view, id)
      if (node === undefined || node.state === 'removed') continue
      putNode(view, { ...node, state: 'removed', stateSinceMs: timeMs })
    }
    const node = readNode(view, peerId)
    if (node === undefined) {
      throw new DpsError('FAILED_PRECONDITION', `node ${peerId} was not a member of ${formerId}`)
    }
    putNode(view, {
      ...node,
      incarnation,
      state: 'online',
      stateSinceMs: timeMs,
      wantedRole: 'auto',
      leaving: false,
      draining: false,
      revocation: undefined,
      isLost: false,
    })
    return {}
  },
})

/** Deletes the given invitations if they have expired, and keeps the rest. */
const pruneInvitations = defineCommand({
  type: 'pruneInvitations',
  tag: 29,
  request: wire.PruneInvitations,
  audit: null,
  apply: ({ view, timeMs }, { ids }) => {
    for (const id of ids) {
      const invitation = readInvitation(view, id)
      if (invitation !== undefined && timeMs >= invitation.expiresAtMs) {
        view.delete(invitationKey(id))
      }
    }
    return {}
  },
})

/** Revokes the given invitations. Unknown ids are ignored, which makes the command idempotent. */
const endInvitations = defineCommand({
  type: 'endInvitations',
  tag: 200,
  request: wire.EndInvitations,
  audit: ({ ids }) => ({ subject: ids.join(', ') }),
  apply: ({ view }, { ids }) => {
    for (const id of ids) if (readInvitation(view, id) !== undefined) view.delete(invitationKey(id))
    return {}
  },
})

const setClusterMode = defineCommand({
  type: 'setClusterMode',
  tag: 30,
  request: wire.SetClusterMode,
  audit: ({ mode }) => ({ subject: mode }),
  apply: ({ view }, { mode }) => {
    put(view, { ...clusterOf(view), mode })
    return {}
  },
})

const awaitNode = defineCommand({
  type: 'awaitNode',
  tag: 31,
  request: wire.AwaitNode,
  audit: null,
  apply: ({ view, timeMs }, member) => {
    const node = memberOf(view, member)
    if (isUnseen(node)) putNode(view, { ...node, state: 'joining', stateSinceMs: timeMs })
    return {}
  },
})

const giveUpNode = defineCommand({
  type: 'giveUpNode',
  tag: 32,
  request: wire.GiveUpNode,
  audit: ({ peerId }, before) => ({
    action: 'removeNode',
    subject: withValues(nodeText(before, peerId), ['it never answered']),
  }),
  apply: ({ view }, member) => {
    const node = memberOf(view, member)
    if (node.state === 'joining') putNode(view, { ...node, leaving: true })
    return {}
  },
})

const drainNode = defineCommand({
  type: 'drainNode',
  tag: 33,
  request: wire.DrainNode,
  audit: ({ peerId, draining }, before) => ({
    action: draining ? 'drainNode' : 'undrainNode',
    subject: nodeText(before, peerId),
  }),
  apply: ({ view }, { draining, ...member }) => {
    putNode(view, { ...memberOf(view, member), draining })
    return {}
  },
})

const setNode = defineCommand({
  type: 'setNode',
  tag: 34,
  request: wire.SetNode,
  audit: ({ peerId, kind, capacityBytes, name, zone }, before) => ({
    subject: withValues(nodeText(before, peerId), [
      kind,
      capacityBytes !== undefined && `capacity ${limitText(capacityBytes)}`,
      name !== undefined && `name '${name}'`,
      zone !== undefined && `zone '${zone}'`,
    ]),
  }),
  apply: ({ view }, { name, zone, peerId, incarnation, ...changes }) => {
    putNode(view, {
      ...memberOf(view, { peerId, incarnation }),
      ...changes,
      // If these are empty, the node fills in the name and zone from its own settings again.
      ...(name !== undefined && { name, isNameSet: name !== '' }),
      ...(zone !== undefined && { zone, isZoneSet: zone !== '' }),
    })
    return {}
  },
})

const setNodeMacs = defineCommand({
  type: 'setNodeMacs',
  tag: 35,
  request: wire.SetNodeMacs,
  audit: null,
  apply: ({ view }, { macs, ...member }) => {
    putNode(view, { ...memberOf(view, member), macs })
    return {}
  },
})

const noteSpareCopy = defineCommand({
  type: 'noteSpareCopy',
  tag: 37,
  request: wire.NoteSpareCopy,
  audit: null,
  apply: ({ view }, { completeAtMs, ...member }) => {
    putNode(view, { ...memberOf(view, member), completeAtMs })
    return {}
  },
})

const setNodeMachine = defineCommand({
  type: 'setNodeMachine',
  tag: 38,
  request: wire.SetNodeMachine,
  audit: null,
  apply: ({ view }, { machine, diskPath, ...member }) => {
    putNode(view, { ...memberOf(view, member), machine, diskPath })
    return {}
  },
})

export const CLUSTER_COMMANDS = [
  foundCluster,
  createInvitation,
  admitNode,
  describeNode,
  observeNode,
  setWantedRole,
  retireNode,
  forgetNode,
  refoundCluster,
  pruneInvitations,
  endInvitations,
  setClusterMode,
  awaitNode,
  giveUpNode,
  drainNode,
  setNode,
  setNodeMacs,
  noteSpareCopy,
  setNodeMachine,
] as const

function clusterOf(view: Getter): ClusterRecord {
  const cluster = readCluster(view)
  if (cluster !== undefined) return cluster
  throw new DpsError('FAILED_PRECONDITION', 'this cluster has not been created yet')
}

/**
 * Returns the record of a current member.
 *
 * @throws NOT_FOUND if this incarnation of the node is not a member
 */
function memberOf(view: Getter, { peerId, incarnation }: MemberId): NodeRecord {
  const node = readNode(view, peerId)
  if (node === undefined || node.state === 'removed' || node.incarnation !== incarnation) {
    throw new DpsError('NOT_FOUND', `node ${peerId} (incarnation ${incarnation}) is not a member`)
  }
  return node
}

function widest(...revocations: (Revocation | undefined)[]): Revocation | undefined {
  return REVOCATIONS.findLast((each) => revocations.includes(each))
}

function put(view: ApplyContext['view'], cluster: ClusterRecord): void {
  view.put(CLUSTER_KEY, CLUSTER_RECORD.encode(cluster))
}

function putNode(view: ApplyContext['view'], node: NodeRecord): void {
  view.put(nodeKey(node.peerId), NODE_RECORDS.encode(node))
}

/** Compares two byte arrays in constant time, so that timing doesn't reveal where they differ. */
function isSame(a: Uint8Array, b: Uint8Array): boolean {
  let difference = a.byteLength ^ b.byteLength
  for (let index = 0; index < a.byteLength; index++) difference |= a[index]! ^ (b[index] ?? 0)
  return difference === 0
}

function refused(message: string): DpsError {
  return new DpsError('PERMISSION_DENIED', message, { hint: ASK_AGAIN })
}
