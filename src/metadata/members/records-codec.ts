/**
 * Converts between the records and commands in `protos/dps/metadata/v1/cluster.proto` and the types of this
 * module.
 */

import { DpsError, decodeMessage, decodeStored, wireBytes } from '../../base/index.js'
import {
  AdmitNode,
  AdmitNodeResult,
  AwaitNode,
  ClusterRecord as ClusterRecordWire,
  CreateInvitation,
  CreateInvitationResult,
  DescribeNode,
  DrainNode,
  EndInvitations,
  FinishRevocation,
  ForgetNode,
  FoundCluster,
  GiveUpNode,
  InvitationRecord as InvitationRecordWire,
  NodeRecord as NodeRecordWire,
  PruneInvitations,
  RefoundCluster,
  RetireNode,
  SetClusterMode,
  SetNode,
  SetNodeMacs,
  SetNodeState,
  SetWantedRole,
} from '../../wire/metadata/cluster.js'
import { decodeCaller, encodeCaller } from '../machine/index.js'
import {
  type ClusterRecord,
  type InvitationRecord,
  type NodeChanges,
  type NodeKind,
  type NodeRecord,
  type NodeState,
  REVOCATIONS,
  type Revocation,
  type WantedRole,
} from './types.js'

const STATES: Record<NodeState, number> = {
  online: 1,
  suspect: 2,
  offline: 3,
  removed: 4,
  joining: 5,
}
const WANTED_ROLES: Record<WantedRole, number> = { auto: 0, voter: 1, learner: 2 }
const KINDS: Record<NodeKind, number> = { 'full-time': 0, 'part-time': 1, witness: 2 }

const NODE_ADDRS_MAX = 16
const MACS_MAX = 8
const MAC = /^[0-9a-f]{2}(:[0-9a-f]{2}){5}$/
const NODE_ADDR_CHARS_MAX = 256
const NAME_CHARS_MAX = 63
const ID_CHARS_MAX = 128
const HASH_BYTES = 32
/** Enough for a recovery of the largest cluster, which lists all other members. */
const LOST_MAX = 1024
const FORMER_MAX = 256
export const PRUNE_IDS_MAX = 256
const INVITATION_USES_MAX = 1000
const INVITATION_TTL_MS_MAX = 30 * 24 * 3_600_000

/** The description that a member gives of itself. */
export interface Description {
  peerId: string
  name: string
  zone: string
  /** Multiaddrs without the peer id. */
  addrs: readonly string[]
}

export interface MemberId {
  peerId: string
  incarnation: number
}

export type ClusterCommand =
  | ({ type: 'foundCluster'; clusterId: string; mode: string } & Description & MemberId)
  | {
      type: 'createInvitation'
      id: string
      secretHash: Uint8Array
      ttlMs: number
      usesMax: number
      createdBy: string
    }
  | ({ type: 'admitNode'; invitationId: string; secretHash: Uint8Array } & Description)
  | ({ type: 'describeNode' } & Description & MemberId)
  | ({ type: 'observeNode'; state: Exclude<NodeState, 'joining' | 'removed'> } & MemberId)
  | ({ type: 'setWantedRole'; wantedRole: WantedRole } & MemberId)
  | ({ type: 'retireNode'; revocation?: Revocation } & MemberId)
  | ({ type: 'forgetNode' } & MemberId)
  | ({
      type: 'refoundCluster'
      clusterId: string
      formerId: string
      lost: readonly string[]
    } & MemberId)
  | { type: 'pruneInvitations'; ids: readonly string[] }
  | { type: 'endInvitations'; ids: readonly string[] }
  | { type: 'finishRevocation'; peerId: string; revocation: Revocation; historyKeyId?: string }
  | { type: 'setClusterMode'; mode: string }
  | ({ type: 'awaitNode' } & MemberId)
  | ({ type: 'giveUpNode' } & MemberId)
  | ({ type: 'drainNode'; draining: boolean } & MemberId)
  | ({ type: 'setNode' } & NodeChanges & MemberId)
  | ({ type: 'setNodeMacs'; macs: readonly string[] } & MemberId)

export type ClusterCommandOf<T extends ClusterCommand['type']> = Extract<
  ClusterCommand,
  { type: T }
>

export function encodeNode(node: NodeRecord): Uint8Array {
  const { state, wantedRole, addrs, kind } = node
  return NodeRecordWire.encode({
    ...node,
    addrs: [...addrs],
    macs: [...node.macs],
    state: STATES[state],
    wantedRole: WANTED_ROLES[wantedRole],
    kind: KINDS[kind],
    revocation: revocationToWire(node.revocation),
  })
}

export function decodeNode(peerId: string, bytes: Uint8Array): NodeRecord {
  return decodeStored(`node ${peerId}`, () => {
    const { wantedRole, kind, state, revocation, isLost, ...wire } = NodeRecordWire.decode(bytes)
    return {
      ...wire,
      peerId,
      state: stateFrom(state),
      wantedRole: wantedRoleFrom(wantedRole),
      kind: kindFrom(kind),
      ...(revocation !== 0 && { revocation: revocationFrom(revocation) }),
      ...(isLost && { isLost }),
    }
  })
}

export function encodeInvitation({ inviter, ...invitation }: InvitationRecord): Uint8Array {
  const { secretHash, usedBy } = invitation
  return InvitationRecordWire.encode({
    ...invitation,
    secretHash: wireBytes(secretHash),
    usedBy: [...usedBy],
    ...(inviter && { inviter: wireBytes(encodeCaller(inviter)) }),
  })
}

export function decodeInvitation(id: string, bytes: Uint8Array): InvitationRecord {
  return decodeStored(`invitation ${id}`, () => {
    const { inviter, ...wire } = InvitationRecordWire.decode(bytes)
    return { id, ...wire, ...(inviter && { inviter: decodeCaller(inviter) }) }
  })
}

export function encodeCluster(cluster: ClusterRecord): Uint8Array {
  return ClusterRecordWire.encode({ ...cluster, formerIds: [...cluster.formerIds] })
}

export function decodeCluster(bytes: Uint8Array): ClusterRecord {
  const { lostNodes, ...cluster } = decodeStored('cluster', () => ClusterRecordWire.decode(bytes))
  return { ...cluster, ...(lostNodes > 0 && { lostNodes }) }
}

type Codec<T extends ClusterCommand['type']> = {
  encode(command: ClusterCommandOf<T>): Uint8Array
  decode(bytes: Uint8Array): ClusterCommandOf<T>
}

/**
 * Encodes and decodes the commands. Decoding checks every field, because the bytes may come from any member.
 */
export const CLUSTER_CODECS: { [T in ClusterCommand['type']]: Codec<T> } = {
  foundCluster: {
    encode: (command) => FoundCluster.encode({ ...command, addrs: [...command.addrs] }),
    decode: (bytes) => {
      const wire = decodeMessage('cluster command', () =>
        FoundCluster.decode(bytes, { limits: { addrs: NODE_ADDRS_MAX } }),
      )
      return {
        type: 'foundCluster',
        clusterId: idFrom(wire.clusterId),
        mode: nameFrom('mode', wire.mode),
        ...descriptionFrom(wire),
        ...memberIdFrom(wire),
      }
    },
  },
  createInvitation: {
    encode: (command) =>
      CreateInvitation.encode({ ...command, secretHash: wireBytes(command.secretHash) }),
    decode: (bytes) => {
      const wire = decodeMessage('cluster command', () => CreateInvitation.decode(bytes))
      if (wire.usesMax < 1 || wire.usesMax > INVITATION_USES_MAX) {
        throw bad(`an invitation has 1 to ${INVITATION_USES_MAX} uses, not ${wire.usesMax}`)
      }
      if (!(wire.ttlMs >= 1 && wire.ttlMs <= INVITATION_TTL_MS_MAX)) {
        throw bad('an invitation is valid for at most 30 days')
      }
      return {
        type: 'createInvitation',
        id: idFrom(wire.id),
        secretHash: hashFrom(wire.secretHash),
        ttlMs: wire.ttlMs,
        usesMax: wire.usesMax,
        createdBy: idFrom(wire.createdBy),
      }
    },
  },
  admitNode: {
    encode: (command) =>
      AdmitNode.encode({
        ...command,
        secretHash: wireBytes(command.secretHash),
        addrs: [...command.addrs],
      }),
    decode: (bytes) => {
      const wire = decodeMessage('cluster command', () =>
        AdmitNode.decode(bytes, { limits: { addrs: NODE_ADDRS_MAX } }),
      )
      return {
        type: 'admitNode',
        invitationId: idFrom(wire.invitationId),
        secretHash: hashFrom(wire.secretHash),
        ...descriptionFrom(wire),
      }
    },
  },
  describeNode: {
    encode: (command) => DescribeNode.encode({ ...command, addrs: [...command.addrs] }),
    decode: (bytes) => {
      const wire = decodeMessage('cluster command', () =>
        DescribeNode.decode(bytes, { limits: { addrs: NODE_ADDRS_MAX } }),
      )
      return { type: 'describeNode', ...descriptionFrom(wire), ...memberIdFrom(wire) }
    },
  },
  observeNode: {
    encode: (command) => SetNodeState.encode({ ...command, state: STATES[command.state] }),
    decode: (bytes) => {
      const wire = decodeMessage('cluster command', () => SetNodeState.decode(bytes))
      const state = stateFrom(wire.state)
      if (state === 'removed') throw bad("a report can't remove a node")
      // The same text as in versions that didn't know this state, because answers are stored and must be
      // equal on all replicas.
      if (state === 'joining') throw bad(`invalid state ${wire.state}`)
      return { type: 'observeNode', state, ...memberIdFrom(wire) }
    },
  },
  setWantedRole: {
    encode: (command) =>
      SetWantedRole.encode({ ...command, wantedRole: WANTED_ROLES[command.wantedRole] }),
    decode: (bytes) => {
      const wire = decodeMessage('cluster command', () => SetWantedRole.decode(bytes))
      return {
        type: 'setWantedRole',
        wantedRole: wantedRoleFrom(wire.wantedRole),
        ...memberIdFrom(wire),
      }
    },
  },
  retireNode: {
    encode: (command) =>
      RetireNode.encode({ ...command, revocation: revocationToWire(command.revocation) }),
    decode: (bytes) => {
      const wire = decodeMessage('cluster command', () => RetireNode.decode(bytes))
      return {
        type: 'retireNode',
        ...memberIdFrom(wire),
        ...(wire.revocation !== 0 && { revocation: revocationFrom(wire.revocation) }),
      }
    },
  },
  forgetNode: {
    encode: (command) => ForgetNode.encode(command),
    decode: (bytes) => ({
      type: 'forgetNode',
      ...memberIdFrom(decodeMessage('cluster command', () => ForgetNode.decode(bytes))),
    }),
  },
  refoundCluster: {
    encode: (command) => RefoundCluster.encode({ ...command, lost: [...command.lost] }),
    decode: (bytes) => {
      const wire = decodeMessage('cluster command', () =>
        RefoundCluster.decode(bytes, { limits: { lost: LOST_MAX } }),
      )
      return {
        type: 'refoundCluster',
        clusterId: idFrom(wire.clusterId),
        formerId: idFrom(wire.formerId),
        lost: wire.lost.map(idFrom),
        ...memberIdFrom(wire),
      }
    },
  },
  pruneInvitations: {
    encode: (command) => PruneInvitations.encode({ ids: [...command.ids] }),
    decode: (bytes) => {
      const wire = decodeMessage('cluster command', () =>
        PruneInvitations.decode(bytes, { limits: { ids: PRUNE_IDS_MAX } }),
      )
      return { type: 'pruneInvitations', ids: wire.ids.map(idFrom) }
    },
  },
  endInvitations: {
    encode: (command) => EndInvitations.encode({ ids: [...command.ids] }),
    decode: (bytes) => {
      const wire = decodeMessage('cluster command', () =>
        EndInvitations.decode(bytes, { limits: { ids: PRUNE_IDS_MAX } }),
      )
      return { type: 'endInvitations', ids: wire.ids.map(idFrom) }
    },
  },
  finishRevocation: {
    encode: ({ peerId, revocation, historyKeyId = '' }) =>
      FinishRevocation.encode({
        peerId,
        revocation: revocationToWire(revocation),
        historyKeyId: wireBytes(Buffer.from(historyKeyId, 'hex')),
      }),
    decode: (bytes) => {
      const wire = decodeMessage('cluster command', () => FinishRevocation.decode(bytes))
      const historyKeyId = Buffer.from(wire.historyKeyId).toString('hex')
      if (!/^(.{8})?$/.test(historyKeyId)) throw bad('invalid id of a key')
      return {
        type: 'finishRevocation',
        peerId: idFrom(wire.peerId),
        revocation: revocationFrom(wire.revocation),
        ...(historyKeyId !== '' && { historyKeyId }),
      }
    },
  },
  setClusterMode: {
    encode: (command) => SetClusterMode.encode(command),
    decode: (bytes) => {
      const { mode } = decodeMessage('cluster command', () => SetClusterMode.decode(bytes))
      return { type: 'setClusterMode', mode: nameFrom('mode', mode) }
    },
  },
  awaitNode: {
    encode: (command) => AwaitNode.encode(command),
    decode: (bytes) => ({
      type: 'awaitNode',
      ...memberIdFrom(decodeMessage('cluster command', () => AwaitNode.decode(bytes))),
    }),
  },
  giveUpNode: {
    encode: (command) => GiveUpNode.encode(command),
    decode: (bytes) => ({
      type: 'giveUpNode',
      ...memberIdFrom(decodeMessage('cluster command', () => GiveUpNode.decode(bytes))),
    }),
  },
  drainNode: {
    encode: (command) => DrainNode.encode(command),
    decode: (bytes) => {
      const wire = decodeMessage('cluster command', () => DrainNode.decode(bytes))
      return { type: 'drainNode', draining: wire.draining, ...memberIdFrom(wire) }
    },
  },
  setNodeMacs: {
    encode: (command) => SetNodeMacs.encode({ ...command, macs: [...command.macs] }),
    decode: (bytes) => {
      const wire = decodeMessage('cluster command', () =>
        SetNodeMacs.decode(bytes, { limits: { macs: MACS_MAX } }),
      )
      if (wire.macs.some((mac) => !MAC.test(mac))) throw bad('invalid MAC address')
      return { type: 'setNodeMacs', macs: wire.macs, ...memberIdFrom(wire) }
    },
  },
  setNode: {
    encode: ({ kind, ...command }) =>
      SetNode.encode({ ...command, ...(kind && { kind: KINDS[kind] }) }),
    decode: (bytes) => {
      const wire = decodeMessage('cluster command', () => SetNode.decode(bytes))
      const { kind, capacityBytes, name, zone } = wire
      return {
        type: 'setNode',
        ...memberIdFrom(wire),
        ...(kind !== undefined && { kind: kindFrom(kind) }),
        ...(capacityBytes !== undefined && { capacityBytes }),
        ...(name !== undefined && { name: nameFrom('name', name) }),
        ...(zone !== undefined && { zone: nameFrom('zone', zone) }),
      }
    },
  },
}

export function encodeInvited({ expiresAtMs }: { expiresAtMs: number }): Uint8Array {
  return CreateInvitationResult.encode({ expiresAtMs })
}

export function decodeInvited(bytes: Uint8Array): { expiresAtMs: number } {
  return decodeMessage('cluster command', () => CreateInvitationResult.decode(bytes))
}

export function encodeAdmitted({ incarnation }: { incarnation: number }): Uint8Array {
  return AdmitNodeResult.encode({ incarnation })
}

export function decodeAdmitted(bytes: Uint8Array): { incarnation: number } {
  return decodeMessage('cluster command', () => AdmitNodeResult.decode(bytes))
}

/** The ids of a cluster's predecessors. Only the newest are kept. */
export function withFormer(formerIds: readonly string[], id: string): string[] {
  return [...formerIds, id].slice(-FORMER_MAX)
}

function descriptionFrom(wire: Description): Description {
  const { addrs } = wire
  if (addrs.some((addr) => !addr.startsWith('/') || addr.length > NODE_ADDR_CHARS_MAX)) {
    throw bad('invalid multiaddr')
  }
  return {
    peerId: idFrom(wire.peerId),
    name: nameFrom('name', wire.name),
    zone: nameFrom('zone', wire.zone),
    addrs,
  }
}

function memberIdFrom({ peerId, incarnation }: MemberId): MemberId {
  if (!Number.isSafeInteger(incarnation) || incarnation < 1) throw bad('invalid number of the join')
  return { peerId: idFrom(peerId), incarnation }
}

function idFrom(text: string): string {
  if (!/^[A-Za-z0-9_-]+$/.test(text) || text.length > ID_CHARS_MAX) throw bad('invalid id')
  return text
}

function nameFrom(what: string, text: string): string {
  if (!/^[A-Za-z0-9._-]*$/.test(text) || text.length > NAME_CHARS_MAX) throw bad(`invalid ${what}`)
  return text
}

function hashFrom(hash: Uint8Array): Uint8Array {
  if (hash.byteLength !== HASH_BYTES) throw bad('the hash has a wrong length')
  return new Uint8Array(hash)
}

function stateFrom(state: number): NodeState {
  const found = Object.entries(STATES).find(([, value]) => value === state)
  if (found === undefined) throw bad(`unknown state ${state}`)
  return found[0] as NodeState
}

function wantedRoleFrom(wire: number): WantedRole {
  const found = Object.entries(WANTED_ROLES).find(([, value]) => value === wire)
  if (found === undefined) throw bad(`unknown role ${wire}`)
  return found[0] as WantedRole
}

function kindFrom(wire: number): NodeKind {
  const found = Object.entries(KINDS).find(([, value]) => value === wire)
  if (found === undefined) throw bad(`unknown kind of node ${wire}`)
  return found[0] as NodeKind
}

function revocationToWire(revocation: Revocation | undefined): number {
  return revocation === undefined ? 0 : REVOCATIONS.indexOf(revocation) + 1
}

function revocationFrom(wire: number): Revocation {
  const found = REVOCATIONS[wire - 1]
  if (found === undefined) throw bad(`unknown revocation ${wire}`)
  return found
}

function bad(message: string): DpsError {
  return new DpsError('INVALID_ARGUMENT', `cluster command: ${message}`)
}
