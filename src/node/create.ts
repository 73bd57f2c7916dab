import type { WithMembers } from '../recovery/index.js'
import type { DpsNode } from './node.js'
import type { NodeSettings } from './settings.js'

/**
 * Creates a node without starting it; call its `start()` next. The node's code (libp2p, LevelDB,
 * the API server) is imported lazily here, because most commands need only the settings and a
 * client.
 */
export async function createNode(settings: NodeSettings): Promise<DpsNode> {
  const { DpsNode } = await import('./node.js')
  return new DpsNode(settings)
}

/** Returns a function that connects to the other members of a stopped node. */
export async function membersOfStopped(settings: NodeSettings): Promise<WithMembers> {
  return (await import('./members-of-stopped.js')).connectAsStopped(settings)
}
