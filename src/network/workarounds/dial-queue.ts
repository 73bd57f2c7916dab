/**
 * Exposes libp2p's dial queue, which tries a peer's addresses one after another and has no option to
 * race them. See `raceAddresses`.
 */
import type { Address, Connection, PeerId } from '@libp2p/interface'
import type { Multiaddr } from '@multiformats/multiaddr'
import { internalsOf } from './internals.js'

/** The private members of libp2p's `DialQueue` that are used or replaced. */
interface Libp2pDialQueue {
  dial(target: PeerId | Multiaddr | Multiaddr[], options: unknown): Promise<Connection>
  /** Runs one dial job. Another dial that joins the job adds its addresses to `multiaddrs`. */
  dialPeer(
    job: { peerId?: PeerId; multiaddrs: Set<string> },
    signal: AbortSignal,
  ): Promise<Connection>
  /**
   * Resolves DNS names, appends the peer id, and drops addresses that no transport supports or that
   * the gater denies. If `addrs` is empty, it uses the addresses in the peer store, or else queries
   * the DHT. Throws if no addresses remain.
   */
  calculateMultiaddrs(
    peerId: PeerId | undefined,
    addrs: Set<string>,
    options: { signal: AbortSignal },
  ): Promise<Address[]>
}

/** Returns the dial queue of libp2p's connection manager. */
export function dialQueueOf(connectionManager: unknown): Libp2pDialQueue {
  const { dialQueue } = internalsOf<{ dialQueue: object }>(
    connectionManager,
    'the connection manager',
    { dialQueue: 'object' },
  )
  return internalsOf<Libp2pDialQueue>(dialQueue, 'the dial queue', {
    dial: 'function',
    dialPeer: 'function',
    calculateMultiaddrs: 'function',
  })
}
