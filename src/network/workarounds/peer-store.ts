/**
 * Limits how many addresses libp2p's peer store keeps per peer. All addresses come from other
 * peers, through identify, the DHT or mDNS. The limit keeps writes to the store fast.
 */

import type { Address, Peer, PeerId, PeerStore } from '@libp2p/interface'
import { LRUCache } from 'lru-cache'
import { withoutPeer } from '../addresses/multiaddrs.js'

export const PEER_ADDRS_MAX = 16
/**
 * Maximum size of a stored multiaddr, in bytes. It fits a 64-character host name with a port and a
 * peer id. The limit is kept low because DHT responses contain hundreds of addresses.
 */
const ADDR_BYTES_MAX = 128
/** Maximum number of addresses read from one message. Any others are ignored. */
const ADDRS_READ_MAX = 4 * PEER_ADDRS_MAX

/**
 * Minimum time, in milliseconds, before the same addresses are written again for a peer. It is
 * needed because a bulk announcement repeats the sender's addresses thousands of times.
 */
const MERGE_AGAIN_MS = 60_000
const MERGES_MAX = 1024

/**
 * Patches the write methods of `peerStore` so that they enforce the limits on the number and size
 * of addresses.
 */
export function limitPeerStore(peerStore: PeerStore): void {
  const merge = peerStore.merge.bind(peerStore)
  const patch = peerStore.patch.bind(peerStore)
  const save = peerStore.save.bind(peerStore)
  const remove = peerStore.delete.bind(peerStore)
  const merged = new LRUCache<string, { addrs: string; peer: Peer; atMs: number }>({
    max: MERGES_MAX,
  })

  const limited = <Data extends { addresses?: Address[]; multiaddrs?: Address['multiaddr'][] }>(
    peerId: PeerId,
    data: Data,
  ): Data => {
    merged.delete(textOf(peerId))
    if (data.addresses === undefined && data.multiaddrs === undefined) return data
    const { multiaddrs: _, ...rest } = data
    return { ...rest, addresses: distinct(addressesIn(data)) } as unknown as Data
  }
  peerStore.patch = (peerId, data, options) => patch(peerId, limited(peerId, data), options)
  peerStore.save = (peerId, data, options) => save(peerId, limited(peerId, data), options)
  peerStore.delete = (peerId, options) => {
    merged.delete(textOf(peerId))
    return remove(peerId, options)
  }
  peerStore.merge = async (peerId, data, options) => {
    const { addresses: _, multiaddrs: __, ...rest } = data
    const received = addressesIn(data)
    if (received.length === 0) return merge(peerId, rest, options)
    const key = textOf(peerId)
    const addrs = received.map(({ multiaddr }) => latin1(multiaddr.bytes)).join('\0')
    const now = performance.now()
    const last = merged.get(key)
    let peer = last?.addrs === addrs && now - last.atMs < MERGE_AGAIN_MS ? last.peer : undefined
    if (peer === undefined) {
      const known = (await peerStore.get(peerId, options).catch(() => undefined))?.addresses ?? []
      // Any peer can send addresses for any other peer, so addresses signed by the peer itself take
      // priority.
      const signed = known.filter(({ isCertified }) => isCertified)
      peer = await patch(
        peerId,
        { addresses: distinct([...signed, ...received, ...known]) },
        options,
      )
      merged.set(key, { addrs, peer, atMs: now })
    }
    return Object.keys(rest).length === 0 ? peer : merge(peerId, rest, options)
  }
}

function addressesIn({
  addresses = [],
  multiaddrs = [],
}: {
  addresses?: Address[]
  multiaddrs?: Address['multiaddr'][]
}): Address[] {
  const plain = multiaddrs.slice(0, ADDRS_READ_MAX)
  return [
    ...addresses.slice(0, ADDRS_READ_MAX),
    ...plain.map((multiaddr) => ({ multiaddr, isCertified: false })),
  ]
}

/** Returns the first {@link PEER_ADDRS_MAX} distinct addresses, skipping any that are too long. */
function distinct(addresses: readonly Address[]): Address[] {
  const found = new Map<string, Address>()
  for (const address of addresses) {
    if (address.multiaddr.bytes.length > ADDR_BYTES_MAX) continue
    const text = withoutPeer(address.multiaddr)
    if (!found.has(text)) found.set(text, address)
    if (found.size === PEER_ADDRS_MAX) break
  }
  return [...found.values()]
}

function textOf(peerId: PeerId): string {
  return latin1(peerId.toMultihash().bytes)
}

function latin1(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString('latin1')
}
