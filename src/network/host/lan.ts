/** Asks the local network for nodes, with multicast DNS (RFC 6762), for a program that is no node. */
import type { ComponentLogger, Startable } from '@libp2p/interface'
import { mdns } from '@libp2p/mdns'
import { isPrivate } from '@libp2p/utils'

/** The mDNS service name, which only nodes of this program use. */
export const MDNS_SERVICE = '_dps._udp.local'
/** The shortest interval that RFC 6762 allows. */
const QUERY_MS = 1_000

type MdnsComponents = Parameters<ReturnType<typeof mdns>>[0]

/**
 * Asks each second, and answers no questions itself. Anybody on the network can send these answers, so they prove nothing.
 *
 * @param onNode gets private TCP multiaddrs, without the peer id
 * @returns the function that ends it
 */
export function searchLan(
  logger: ComponentLogger,
  onNode: (peerId: string, addrs: string[]) => void,
): () => void {
  const create = mdns({ serviceTag: MDNS_SERVICE, interval: QUERY_MS, broadcast: false })
  const addressManager = { getAddresses: () => [] } as unknown as MdnsComponents['addressManager']
  const discovery = create({ logger, addressManager })
  discovery.addEventListener('peer', ({ detail: { id, multiaddrs } }) => {
    const direct = multiaddrs.filter((addr) => /^\/ip[46]\/[^/]+\/tcp\/\d+$/.test(`${addr}`))
    onNode(id.toString(), direct.filter(isPrivate).map(String))
  })
  const startable = discovery as typeof discovery & Startable
  void startable.start()
  return () => void startable.stop()
}
