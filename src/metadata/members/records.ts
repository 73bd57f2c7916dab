/** Keys of the cluster's records in the replicated state, and functions that read them. */

import type { AbortOptions } from '../../base/index.js'
import * as wire from '../../wire/state/messages.js'
import type { ClusterRecord, InvitationRecord, NodeRecord } from '../../wire/state/types.js'
import {
  type Getter,
  type KeyText,
  keyOf,
  PREFIX,
  rangeOf,
  recordCodec,
  type View,
} from '../machine/index.js'

export const CLUSTER_RECORD = recordCodec('the cluster', wire.ClusterRecord)
export const NODE_RECORDS = recordCodec('a node', wire.NodeRecord)
export const INVITATION_RECORDS = recordCodec('an invitation', wire.InvitationRecord)

export const PRUNE_IDS_MAX = 256
const FORMER_MAX = 256

export type MemberId = Pick<NodeRecord, 'peerId' | 'incarnation'>

/** The ids of a cluster's predecessors. Only the newest are kept. */
export function withFormer(formerIds: readonly string[], id: string): string[] {
  return [...formerIds, id].slice(-FORMER_MAX)
}

const NODES = PREFIX.nodes
const INVITATIONS = PREFIX.invitations

export const CLUSTER_KEY = keyOf(PREFIX.meta, 'cluster')

export function nodeKey(peerId: string): KeyText {
  return keyOf(NODES, peerId)
}

export function invitationKey(id: string): KeyText {
  return keyOf(INVITATIONS, id)
}

/** Of the keys that say who belongs to the cluster. */
export const CLUSTER_PREFIXES = [NODES, CLUSTER_KEY]

/** Undefined until the command that creates the cluster was applied. */
export function readCluster(view: Getter): ClusterRecord | undefined {
  return view.get(CLUSTER_KEY)?.record(CLUSTER_RECORD)
}

export function readNode(view: Getter, peerId: string): NodeRecord | undefined {
  return view.get(nodeKey(peerId))?.record(NODE_RECORDS)
}

export function readInvitation(view: Getter, id: string): InvitationRecord | undefined {
  return view.get(invitationKey(id))?.record(INVITATION_RECORDS)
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
    for (const [, value] of page) nodes.push(NODE_RECORDS.decode(value))
  }
  return nodes
}

export async function listInvitations(
  view: View,
  options?: AbortOptions,
): Promise<InvitationRecord[]> {
  const invitations: InvitationRecord[] = []
  for await (const page of view.range(rangeOf(INVITATIONS), options)) {
    for (const [, value] of page) {
      invitations.push(INVITATION_RECORDS.decode(value))
    }
  }
  return invitations
}

/** A node as the audit log names it: `alice (12D3KooW…)`. */
export function nodeText(state: Getter, peerId: string): string {
  const name = readNode(state, peerId)?.name
  return name ? `${name} (${peerId})` : peerId
}
