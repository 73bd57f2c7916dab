/** Keys of the cluster's records in the replicated state, and functions that read them. */
import type { AbortOptions } from '../../base/index.js'
import {
  type Getter,
  type KeyText,
  keyOf,
  PREFIX,
  rangeOf,
  textOfKey,
  type View,
} from '../machine/index.js'
import { decodeCluster, decodeInvitation, decodeNode } from './records-codec.js'
import type { ClusterRecord, InvitationRecord, NodeRecord } from './types.js'

const NODES = PREFIX.nodes
const INVITATIONS = PREFIX.invitations

export const CLUSTER_KEY = keyOf(PREFIX.meta, 'cluster')

export function nodeKey(peerId: string): KeyText {
  return keyOf(NODES, peerId)
}

export function invitationKey(id: string): KeyText {
  return keyOf(INVITATIONS, id)
}

/** Whether a change of these keys can change the members or their addresses. */
export function touchesCluster(keys: readonly KeyText[]): boolean {
  return keys.some((key) => key.startsWith(NODES) || key === CLUSTER_KEY)
}

/** Undefined until the command that creates the cluster was applied. */
export function readCluster(view: Getter): ClusterRecord | undefined {
  const value = view.get(CLUSTER_KEY)
  return value && decodeCluster(value.bytes)
}

export function readNode(view: Getter, peerId: string): NodeRecord | undefined {
  const value = view.get(nodeKey(peerId))
  return value && decodeNode(peerId, value.bytes)
}

export function readInvitation(view: Getter, id: string): InvitationRecord | undefined {
  const value = view.get(invitationKey(id))
  return value && decodeInvitation(id, value.bytes)
}

/** The record of a node that has just joined. */
export function newNode(
  described: Pick<NodeRecord, 'peerId' | 'incarnation' | 'name' | 'zone' | 'addrs'>,
  timeMs: number,
): NodeRecord {
  return {
    ...described,
    state: 'online',
    stateSinceMs: timeMs,
    joinedAtMs: timeMs,
    wantedRole: 'auto',
    leaving: false,
    draining: false,
    kind: 'full-time',
    capacityBytes: 0,
    isNameSet: false,
    isZoneSet: false,
    macs: [],
  }
}

/** Whether the leader has not observed the node since it was admitted. */
export function isUnseen({ state, stateSinceMs, joinedAtMs }: NodeRecord): boolean {
  return state === 'online' && stateSinceMs === joinedAtMs
}

/** All nodes, including removed ones, in the order of their peer ids. */
export async function listNodes(view: View, options?: AbortOptions): Promise<NodeRecord[]> {
  const nodes: NodeRecord[] = []
  for await (const page of view.range(rangeOf(NODES), options)) {
    for (const [key, value] of page)
      nodes.push(decodeNode(textOfKey(key).slice(NODES.length), value))
  }
  return nodes
}

export async function listInvitations(
  view: View,
  options?: AbortOptions,
): Promise<InvitationRecord[]> {
  const invitations: InvitationRecord[] = []
  for await (const page of view.range(rangeOf(INVITATIONS), options)) {
    for (const [key, value] of page) {
      invitations.push(decodeInvitation(textOfKey(key).slice(INVITATIONS.length), value))
    }
  }
  return invitations
}
