/**
 * Keys of the cluster, node and invitation records in the replicated state, and functions that read
 * them.
 */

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
} from '../state-machine/index.js'

export const CLUSTER_RECORD = recordCodec('the cluster', wire.ClusterRecord)
export const NODE_RECORDS = recordCodec('a node', wire.NodeRecord)
export const INVITATION_RECORDS = recordCodec('an invitation', wire.InvitationRecord)

export const PRUNE_IDS_MAX = 256
export const FORMER_MAX = 256

export type MemberId = Pick<NodeRecord, 'peerId' | 'incarnation'>

/** Appends `id` to the list of a cluster's predecessors, keeping only the most recent 256. */
export function withFormer(formerIds: readonly string[], id: string): string[] {
  return [...formerIds, id].slice(-FORMER_MAX)
}

const NODES = PREFIX.nodes
const INVITATIONS = PREFIX.invitations

export const CLUSTER_KEY = keyOf(PREFIX.meta, 'cluster')

/** Returns the key of a node's record in the replicated state. */
export function nodeKey(peerId: string): KeyText {
  return keyOf(NODES, peerId)
}

/** Returns the key of an invitation's record in the replicated state. */
export function invitationKey(id: string): KeyText {
  return keyOf(INVITATIONS, id)
}

/** Prefixes of the keys that determine who belongs to the cluster. */
export const CLUSTER_PREFIXES = [NODES, CLUSTER_KEY]

/**
 * Returns the cluster record, or undefined if the command that creates the cluster has not been
 * applied yet.
 */
export function readCluster(view: Getter): ClusterRecord | undefined {
  return view.get(CLUSTER_KEY)?.record(CLUSTER_RECORD)
}

/** Returns the ids of a cluster's predecessors, oldest first, followed by its own id. */
export function lineageOf(view: Getter): string[] {
  const cluster = readCluster(view)
  return cluster === undefined ? [] : [...cluster.formerIds, cluster.clusterId]
}

/** Checks whether two clusters, given by {@link lineageOf}, are branches of the same drive. */
export function areRelated(a: readonly string[], b: readonly string[]): boolean {
  return a.some((id) => b.includes(id))
}

/** Returns the record of a current or former member, or undefined if the peer has none. */
export function readNode(view: Getter, peerId: string): NodeRecord | undefined {
  return view.get(nodeKey(peerId))?.record(NODE_RECORDS)
}

/**
 * Returns the invitation with the given id, even if it has expired, or undefined if there is none.
 */
export function readInvitation(view: Getter, id: string): InvitationRecord | undefined {
  return view.get(invitationKey(id))?.record(INVITATION_RECORDS)
}

/** Creates the record for a node that has just joined. */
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

/**
 * Checks whether a node still has the state that it was admitted with, meaning that the leader has
 * not yet recorded any observation of it.
 */
export function isUnseen({ state, stateSinceMs, joinedAtMs }: NodeRecord): boolean {
  return state === 'online' && stateSinceMs === joinedAtMs
}

/** Checks whether a member is a spare that nobody has asked to leave. */
export function isStayingSpare({ kind, state, leaving }: NodeRecord): boolean {
  return kind === 'part-time' && state !== 'removed' && !leaving
}

/** Lists all node records, including those of removed nodes, sorted by peer id. */
export async function listNodes(view: View, options?: AbortOptions): Promise<NodeRecord[]> {
  const nodes: NodeRecord[] = []
  for await (const page of view.range(rangeOf(NODES), options)) {
    for (const [, value] of page) nodes.push(NODE_RECORDS.decode(value))
  }
  return nodes
}

/** Lists all stored invitations, including expired and used-up ones, sorted by id. */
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

/** Formats a node for the audit log, for example `alice (12D3KooW…)`. */
export function nodeText(state: Getter, peerId: string): string {
  const name = readNode(state, peerId)?.name
  return name ? `${name} (${peerId})` : peerId
}
