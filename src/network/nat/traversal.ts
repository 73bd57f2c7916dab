/**
 * Assembles the NAT traversal components that a host needs if it or its peers are behind a router.
 */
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
 * Registers the NAT traversal protocols, which every node serves. They are idle until a peer uses
 * them or a connection is relayed.
 * @returns the reachability checker, not yet started, or undefined if `init.reachability` is not
 *   set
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
