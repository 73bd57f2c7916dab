/** Chooses the holders that a ticket names besides the publisher. */
import type { CID } from 'multiformats/cid'
import { formatCid } from '../../content/index.js'
import type { CopyResult, HolderOfRoot } from '../../ingest/index.js'
import type { Host } from '../../network/index.js'
import { relayIn } from '../../parsing/index.js'

const TICKET_HOLDERS_MAX = 3

type AddressSource = Pick<Host, 'peerId' | 'peers' | 'known' | 'addrsFor'>

/** Returns a few of the proven holders whose addresses are known, the connected ones first. */
export function holdersForTicket(
  cid: CID,
  holders: CopyResult[],
  host: AddressSource,
): HolderOfRoot[] {
  return holders
    .filter(({ confirmedAtMs }) => confirmedAtMs !== undefined)
    .sort((a, b) => Number(b.where !== '') - Number(a.where !== ''))
    .map(({ peerId }) => ({ cid: formatCid(cid), peerId, addrs: addrsForTicket(peerId, host) }))
    .filter(({ addrs }) => addrs.length > 0)
    .slice(0, TICKET_HOLDERS_MAX)
}

/** Returns the known addresses of another peer, starting with the one at which it was dialled. */
export function addrsForTicket(peerId: string, host: AddressSource): string[] {
  const isIt = (peer: { peerId: string }) => peer.peerId === peerId
  const peer = host.peers().find(isIt)
  // The remote port of an inbound connection is not one that the peer listens on.
  const isDialled = peer?.direction === 'outbound' && !peer.isPunched && !relayIn(peer.addr)
  const dialled = isDialled ? [peer.addr.replace(`/p2p/${peerId}`, '')] : []
  const others = [...host.addrsFor(peerId, host.peerId), ...(host.known().find(isIt)?.addrs ?? [])]
  return [...new Set([...dialled, ...others])]
}
