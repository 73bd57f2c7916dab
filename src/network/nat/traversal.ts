/** Puts together the parts that a host needs behind a router, or for peers behind one. */
import type { Clock } from '../../base/index.js'
import type { HostInit, HostMembers } from '../host/init.js'
import { AutoNatServer } from './autonat.js'
import { DirectRoutes, type DirectRoutesComponents } from './direct-routes.js'
import type { Reachability } from './reachability.js'

export interface TraversalComponents extends DirectRoutesComponents {
  members: HostMembers
  mayDial(peerId: string): boolean
  clock: Clock
}

/**
 * Registers the protocols, which every node serves. They do nothing until a peer uses them or a
 * connection is relayed.
 * @returns the part that checks this node, not started yet. Only with `init.reachability`
 */
export async function serveTraversal(
  parts: TraversalComponents,
  { reachability }: Pick<HostInit, 'reachability'>,
): Promise<Reachability | undefined> {
  await new DirectRoutes(parts).serve()
  await new AutoNatServer(parts).serve()
  if (reachability === undefined) return undefined
  const { Reachability } = await import('./reachability.js')
  return new Reachability(parts, reachability)
}
