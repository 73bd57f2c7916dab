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
