/** The cluster's live state, which the node streams while a page needs it. */
import {
  type ClusterChanges,
  type ClusterState,
  type NodeState,
  watchCluster,
} from '../api/monitor'
import { connection, useStream } from './follow'
import { Store } from './store'

export interface Watched {
  readonly cluster: ClusterState
  /** The cluster's nodes, sorted by name. */
  readonly nodes: readonly NodeState[]
}

export const watched = new Store<Watched | undefined>(undefined)

async function readCluster(signal: AbortSignal): Promise<void> {
  let known: Watched | undefined
  for await (const changes of watchCluster({ signal })) {
    connection.set('here')
    known = combine(known, changes)
    watched.set(known)
  }
}

function combine(known: Watched | undefined, changes: ClusterChanges): Watched | undefined {
  const cluster = changes.cluster ?? known?.cluster
  if (cluster === undefined) return undefined
  const nodes = new Map(known?.nodes.map((node) => [node.peerId, node]))
  for (const node of changes.nodes) nodes.set(node.peerId, node)
  for (const peerId of changes.removed) nodes.delete(peerId)
  const sorted = [...nodes.values()].sort((a, b) => titleOf(a).localeCompare(titleOf(b)))
  return { cluster, nodes: sorted }
}

/**
 * Returns a node's display name. An unnamed node is shown by the end of its peer id, which is more
 * distinctive than the start.
 */
export function titleOf({ name, peerId }: Pick<NodeState, 'name' | 'peerId'>): string {
  return name || `…${peerId.slice(-6)}`
}

/** Keeps {@link watched} up to date while the component is mounted. */
export function useCluster(): void {
  useStream(readCluster)
}
