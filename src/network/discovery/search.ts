/** Looks up the providers of a CID in the DHT, by its discovery key. */
import type { PeerInfo } from '@libp2p/interface'
import { CID } from 'multiformats/cid'
import { type AbortOptions, Deadline, delay } from '../../base/index.js'
import { PROVIDERS_PER_RESPONSE } from '../host/store.js'
import type { Host } from '../host.js'
import { routingTableSize } from '../workarounds/routing-table.js'
import { dhtKeyOf } from './keys.js'

export interface Provider {
  peerId: string
  /**
   * The provider's multiaddrs, without the peer id. The host stores them, so the provider can be
   * dialled by its id alone.
   */
  addrs: string[]
}

export interface FindOptions extends AbortOptions {
  /**
   * Timeout after which the search ends without an error.
   * @default 10000
   */
  timeoutMs?: number
}

const FIND_TIMEOUT_MS = 10_000
/**
 * Interval at which the DHT routing table is polled for peers. It takes a few round trips for a
 * newly connected peer to appear there.
 */
export const TABLE_POLL_MS = 50

/**
 * Finds peers that claim to have the CID. Anybody can claim that without knowing the CID, so they must
 * not be sent it without a proof. Each peer is yielded once, and this host is never
 * included. Peers from the local records come first, with connected peers before the others,
 * followed by results from the DHT as they arrive. The search ends when the DHT has no more results
 * or the timeout expires. If no peer is connected yet, the search waits for the first connection.
 *
 * @param stopping a signal that ends the search without an error
 */
export async function* findInDht(
  host: Host,
  cid: CID,
  options: FindOptions,
  stopping?: AbortSignal,
): AsyncGenerator<Provider> {
  options.signal?.throwIfAborted()
  const timeoutMs = options.timeoutMs ?? FIND_TIMEOUT_MS
  const deadline = new Deadline(timeoutMs, { signal: options.signal })
  const { signal } = deadline
  const stop = () => deadline.expire()
  if (stopping?.aborted) stop()
  stopping?.addEventListener('abort', stop)
  const seen = new Set([host.peerId])
  const key = CID.decode(dhtKeyOf(cid.multihash.bytes))
  try {
    const early = !hasDhtPeers(host)
    yield* query(host, key, seen, signal)
    if (!early || seen.size > 1) return
    while (!hasDhtPeers(host)) await delay(TABLE_POLL_MS, { signal })
    yield* query(host, key, seen, signal)
  } catch (error) {
    options.signal?.throwIfAborted()
    if (!signal.aborted) throw error
  } finally {
    deadline.clear()
    stopping?.removeEventListener('abort', stop)
  }
}

async function* query(
  host: Host,
  key: CID,
  seen: Set<string>,
  signal: AbortSignal,
): AsyncGenerator<Provider> {
  const { dht } = host.libp2p.services
  for await (const event of dht.findProviders(key, { signal })) {
    if (event.name !== 'PROVIDER') continue
    const providers = event.providers.slice(0, PROVIDERS_PER_RESPONSE)
    const fresh = providers.filter(({ id }) => !seen.has(id.toString()))
    const connected = (peer: PeerInfo) => Number(host.isConnected(peer.id.toString()))
    for (const peer of fresh.sort((a, b) => connected(b) - connected(a))) {
      const peerId = peer.id.toString()
      const addrs = [...new Set(peer.multiaddrs.map((addr) => addr.toString()))]
      // Skip a peer without addresses, since it can't be dialled. Another record may still list it
      // with addresses.
      const isConnected = host.isConnected(peerId)
      if (seen.has(peerId) || (addrs.length === 0 && !isConnected)) continue
      seen.add(peerId)
      if (!isConnected) await host.learn(peerId, addrs, { signal })
      yield { peerId, addrs }
    }
  }
}

/** Checks whether the host's DHT routing table contains at least one peer. */
export function hasDhtPeers(host: Host): boolean {
  return routingTableSize(host.libp2p.services.dht) > 0
}
