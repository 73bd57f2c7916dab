/**
 * The commands that create a cluster, invite nodes, and add, describe and remove members.
 */
import { DpsError } from '../../base/index.js'
import {
  type ApplyContext,
  COMMAND_NUMBERS,
  defineCommand,
  type Getter,
  putSetBack,
} from '../machine/index.js'
import {
  CLUSTER_KEY,
  invitationKey,
  isUnseen,
  newNode,
  nodeKey,
  readCluster,
  readInvitation,
  readNode,
} from './records.js'
import {
  CLUSTER_CODECS,
  type ClusterCommandOf,
  decodeAdmitted,
  decodeInvited,
  encodeAdmitted,
  encodeCluster,
  encodeInvitation,
  encodeInvited,
  encodeNode,
  type MemberId,
  withFormer,
} from './records-codec.js'
import { type ClusterRecord, type NodeRecord, REVOCATIONS, type Revocation } from './types.js'

const NOTHING = { encodeResult: () => new Uint8Array(0), decodeResult: () => ({}) }
const ASK_AGAIN = 'ask a member for a new one: dps-node cluster invite'

/** Idempotent for the same cluster, because every new leader may propose it. */
const foundCluster = defineCommand<ClusterCommandOf<'foundCluster'>, object>({
  type: 'foundCluster',
  tag: COMMAND_NUMBERS.foundCluster,
  ...CLUSTER_CODECS.foundCluster,
  apply: ({ view, timeMs }, command) => {
    const { clusterId, mode, peerId, incarnation, name, zone, addrs } = command
    const found = readCluster(view)
    if (found !== undefined) {
      if (found.clusterId === clusterId) return {}
      throw new DpsError('FAILED_PRECONDITION', `this is cluster ${found.clusterId} already`)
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
  ...NOTHING,
})

const createInvitation = defineCommand<
  ClusterCommandOf<'createInvitation'>,
  { expiresAtMs: number }
>({
  type: 'createInvitation',
  tag: COMMAND_NUMBERS.createInvitation,
  ...CLUSTER_CODECS.createInvitation,
  apply: ({ view, timeMs, caller }, { id, secretHash, ttlMs, usesMax, createdBy }) => {
    clusterOf(view)
    if (readInvitation(view, id) !== undefined) {
      throw new DpsError('ALREADY_EXISTS', `invitation ${id} exists already`)
    }
    const expiresAtMs = timeMs + ttlMs
    const invitation = { id, secretHash, expiresAtMs, usesMax, usedBy: [], createdBy }
    view.put(invitationKey(id), encodeInvitation({ ...invitation, inviter: caller }))
    return { expiresAtMs }
  },
  encodeResult: encodeInvited,
  decodeResult: decodeInvited,
})

/**
 * Each join gets a new incarnation, and so a new Raft id. If an answer is lost and the node joins again, the
 * two joins must not act under the same id. The new record replaces the one of an earlier incarnation.
 */
const admitNode = defineCommand<ClusterCommandOf<'admitNode'>, { incarnation: number }>({
  type: 'admitNode',
  tag: COMMAND_NUMBERS.admitNode,
  ...CLUSTER_CODECS.admitNode,
  apply: ({ view, timeMs }, { invitationId, secretHash, ...described }) => {
    const cluster = clusterOf(view)
    const invitation = readInvitation(view, invitationId)
    // The same error for both cases, so that it doesn't reveal which ids exist.
    if (invitation === undefined || !isSame(invitation.secretHash, secretHash)) {
      throw refused('this invitation is not known here')
    }
    if (timeMs >= invitation.expiresAtMs) throw refused('this invitation has expired')
    const { peerId } = described
    const { usedBy } = invitation
    const earlier = readNode(view, peerId)
    if (earlier?.isLost) {
      throw new DpsError('PERMISSION_DENIED', 'this node was reported as lost', {
        hint: 'if you have the machine back, save its files, and join with a new data directory',
      })
    }
    // The leader is about to end the invitations of these nodes. A join would also overwrite the note of that.
    if (earlier?.revocation !== undefined) throw refused('this node is still being removed')
    if (readNode(view, invitation.createdBy)?.revocation !== undefined) {
      throw refused('the node that has created this invitation was removed')
    }
    const isStillIn = earlier !== undefined && earlier.state !== 'removed' && !earlier.leaving
    // A member may repeat its join without using the invitation up further, because the first answer may have
    // been lost. For a node that was removed since, it counts as a new use.
    if (!(isStillIn && usedBy.includes(peerId))) {
      if (usedBy.length >= invitation.usesMax) throw refused('this invitation has been used up')
      const used = { ...invitation, usedBy: [...usedBy, peerId] }
      view.put(invitationKey(invitationId), encodeInvitation(used))
    }
    const incarnation = cluster.nextIncarnation
    put(view, { ...cluster, nextIncarnation: incarnation + 1 })
    putNode(view, newNode({ ...described, incarnation }, timeMs))
    return { incarnation }
  },
  encodeResult: encodeAdmitted,
  decodeResult: decodeAdmitted,
})

const describeNode = defineCommand<ClusterCommandOf<'describeNode'>, object>({
  type: 'describeNode',
  tag: COMMAND_NUMBERS.describeNode,
  ...CLUSTER_CODECS.describeNode,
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
  ...NOTHING,
})

const observeNode = defineCommand<ClusterCommandOf<'observeNode'>, object>({
  type: 'observeNode',
  tag: COMMAND_NUMBERS.observeNode,
  ...CLUSTER_CODECS.observeNode,
  apply: ({ view, timeMs }, { state, ...member }) => {
    const node = memberOf(view, member)
    if (node.state !== state) putNode(view, { ...node, state, stateSinceMs: timeMs })
    return {}
  },
  ...NOTHING,
})

const setWantedRole = defineCommand<ClusterCommandOf<'setWantedRole'>, object>({
  type: 'setWantedRole',
  tag: COMMAND_NUMBERS.setWantedRole,
  ...CLUSTER_CODECS.setWantedRole,
  apply: ({ view }, { wantedRole, ...member }) => {
    const node = memberOf(view, member)
    if (node.isLost) {
      throw new DpsError('FAILED_PRECONDITION', `node ${node.peerId} was reported as lost`)
    }
    // Asking for a role cancels an earlier request to leave.
    putNode(view, { ...node, wantedRole, leaving: false, revocation: undefined })
    return {}
  },
  ...NOTHING,
})

/** Only a report as lost is accepted for a node that was removed already. A second one changes nothing. */
const retireNode = defineCommand<ClusterCommandOf<'retireNode'>, object>({
  type: 'retireNode',
  tag: COMMAND_NUMBERS.retireNode,
  ...CLUSTER_CODECS.retireNode,
  apply: ({ view }, { revocation, ...member }) => {
    if (revocation !== 'everything') {
      const node = memberOf(view, member)
      putNode(view, { ...node, leaving: true, revocation: widest(node.revocation, revocation) })
      return {}
    }
    // Any incarnation: a node must not escape by joining again meanwhile.
    const node = readNode(view, member.peerId) ?? memberOf(view, member)
    if (node.isLost) return {}
    putNode(view, { ...node, leaving: true, revocation, isLost: true })
    const cluster = clusterOf(view)
    put(view, { ...cluster, lostNodes: (cluster.lostNodes ?? 0) + 1 })
    return {}
  },
  ...NOTHING,
})

const forgetNode = defineCommand<ClusterCommandOf<'forgetNode'>, object>({
  type: 'forgetNode',
  tag: COMMAND_NUMBERS.forgetNode,
  ...CLUSTER_CODECS.forgetNode,
  apply: ({ view, timeMs }, member) => {
    const node = memberOf(view, member)
    if (!node.leaving) {
      throw new DpsError('FAILED_PRECONDITION', `node ${member.peerId} is not on its way out`)
    }
    putNode(view, { ...node, state: 'removed', stateSinceMs: timeMs })
    return {}
  },
  ...NOTHING,
})

/** Like `foundCluster`, but for a cluster that continues with the state of another one. Idempotent. */
const refoundCluster = defineCommand<ClusterCommandOf<'refoundCluster'>, object>({
  type: 'refoundCluster',
  tag: COMMAND_NUMBERS.refoundCluster,
  ...CLUSTER_CODECS.refoundCluster,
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
    putSetBack(view, { generation: 1, id: clusterId, index })
    for (const id of lost) {
      const node = readNode(view, id)
      if (node === undefined || node.state === 'removed') continue
      putNode(view, { ...node, state: 'removed', stateSinceMs: timeMs })
    }
    const node = readNode(view, peerId)
    if (node === undefined) {
      throw new DpsError('FAILED_PRECONDITION', `node ${peerId} was no member of ${formerId}`)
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
  ...NOTHING,
})

/** Deletes expired invitations. Others are kept. */
const pruneInvitations = defineCommand<ClusterCommandOf<'pruneInvitations'>, object>({
  type: 'pruneInvitations',
  tag: COMMAND_NUMBERS.pruneInvitations,
  ...CLUSTER_CODECS.pruneInvitations,
  apply: ({ view, timeMs }, { ids }) => {
    for (const id of ids) {
      const invitation = readInvitation(view, id)
      if (invitation !== undefined && timeMs >= invitation.expiresAtMs) {
        view.delete(invitationKey(id))
      }
    }
    return {}
  },
  ...NOTHING,
})

/** Unknown ids are ignored, so that it can be repeated. */
const endInvitations = defineCommand<ClusterCommandOf<'endInvitations'>, object>({
  type: 'endInvitations',
  tag: COMMAND_NUMBERS.endInvitations,
  ...CLUSTER_CODECS.endInvitations,
  apply: ({ view }, { ids }) => {
    for (const id of ids) if (readInvitation(view, id) !== undefined) view.delete(invitationKey(id))
    return {}
  },
  ...NOTHING,
})

const setClusterMode = defineCommand<ClusterCommandOf<'setClusterMode'>, object>({
  type: 'setClusterMode',
  tag: COMMAND_NUMBERS.setClusterMode,
  ...CLUSTER_CODECS.setClusterMode,
  apply: ({ view }, { mode }) => {
    put(view, { ...clusterOf(view), mode })
    return {}
  },
  ...NOTHING,
})

const awaitNode = defineCommand<ClusterCommandOf<'awaitNode'>, object>({
  type: 'awaitNode',
  tag: COMMAND_NUMBERS.awaitNode,
  ...CLUSTER_CODECS.awaitNode,
  apply: ({ view, timeMs }, member) => {
    const node = memberOf(view, member)
    if (isUnseen(node)) putNode(view, { ...node, state: 'joining', stateSinceMs: timeMs })
    return {}
  },
  ...NOTHING,
})

const giveUpNode = defineCommand<ClusterCommandOf<'giveUpNode'>, object>({
  type: 'giveUpNode',
  tag: COMMAND_NUMBERS.giveUpNode,
  ...CLUSTER_CODECS.giveUpNode,
  apply: ({ view }, member) => {
    const node = memberOf(view, member)
    if (node.state === 'joining') putNode(view, { ...node, leaving: true })
    return {}
  },
  ...NOTHING,
})

const drainNode = defineCommand<ClusterCommandOf<'drainNode'>, object>({
  type: 'drainNode',
  tag: COMMAND_NUMBERS.drainNode,
  ...CLUSTER_CODECS.drainNode,
  apply: ({ view }, { draining, ...member }) => {
    putNode(view, { ...memberOf(view, member), draining })
    return {}
  },
  ...NOTHING,
})

const setNode = defineCommand<ClusterCommandOf<'setNode'>, object>({
  type: 'setNode',
  tag: COMMAND_NUMBERS.setNode,
  ...CLUSTER_CODECS.setNode,
  apply: ({ view }, { type: _, name, zone, peerId, incarnation, ...changes }) => {
    putNode(view, {
      ...memberOf(view, { peerId, incarnation }),
      ...changes,
      // The node enters its own name and zone again if these are empty.
      ...(name !== undefined && { name, isNameSet: name !== '' }),
      ...(zone !== undefined && { zone, isZoneSet: zone !== '' }),
    })
    return {}
  },
  ...NOTHING,
})

const setNodeMacs = defineCommand<ClusterCommandOf<'setNodeMacs'>, object>({
  type: 'setNodeMacs',
  tag: COMMAND_NUMBERS.setNodeMacs,
  ...CLUSTER_CODECS.setNodeMacs,
  apply: ({ view }, { macs, ...member }) => {
    putNode(view, { ...memberOf(view, member), macs })
    return {}
  },
  ...NOTHING,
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
] as const

function clusterOf(view: Getter): ClusterRecord {
  const cluster = readCluster(view)
  if (cluster !== undefined) return cluster
  throw new DpsError('FAILED_PRECONDITION', 'this cluster has not been founded yet')
}

/** @throws NOT_FOUND unless this incarnation of the node is a member */
function memberOf(view: Getter, { peerId, incarnation }: MemberId): NodeRecord {
  const node = readNode(view, peerId)
  if (node === undefined || node.state === 'removed' || node.incarnation !== incarnation) {
    throw new DpsError('NOT_FOUND', `node ${peerId} (join ${incarnation}) is no member`)
  }
  return node
}

function widest(...revocations: (Revocation | undefined)[]): Revocation | undefined {
  return REVOCATIONS.findLast((each) => revocations.includes(each))
}

function put(view: ApplyContext['view'], cluster: ClusterRecord): void {
  view.put(CLUSTER_KEY, encodeCluster(cluster))
}

function putNode(view: ApplyContext['view'], node: NodeRecord): void {
  view.put(nodeKey(node.peerId), encodeNode(node))
}

/** Compares every byte, so that the duration doesn't reveal where the values differ. */
function isSame(a: Uint8Array, b: Uint8Array): boolean {
  let difference = a.byteLength ^ b.byteLength
  for (let index = 0; index < a.byteLength; index++) difference |= a[index]! ^ (b[index] ?? 0)
  return difference === 0
}

function refused(message: string): DpsError {
  return new DpsError('PERMISSION_DENIED', message, { hint: ASK_AGAIN })
}
