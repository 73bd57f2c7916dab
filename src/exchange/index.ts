/**
 * Transfers chunks between peers over the protocol `/dps/chunk/1.0.0`.
 *
 * Goals: the receiver verifies every chunk against its CID; a server gives all peers an equal share
 * of its bandwidth; a fetch succeeds if any peer can serve it. Slow requests are hedged to a second
 * peer, and peers that send corrupt data are avoided; a peer that only claims to be a provider learns
 * no digest.
 *
 * Non-goals: finding peers (see network), and deciding which peer stores what (see placement).
 *
 * @example
 * const session = new FetchSession(
 *   { client, hashes, reputation },
 *   { root, findProviders: (cid, o) => providersOf(cid, search, o) },
 * )
 * const bytes = await session.fetch({ cid, sizeBytes }, slab.buffer, { signal })
 */
export { ChunkClient } from './client.js'

export type { PeerAddress } from './codec.js'
export { type Offer, Offers } from './offers.js'
export {
  PEER_TRANSACTION_PURPOSE,
  PeerLeases,
} from './peer-leases.js'
export { GIVEN_BYTES_MAX } from './protocol.js'
export { Referrals } from './referrals.js'
export { type PeerRecord, Reputation } from './reputation.js'
export { ChunkServer } from './server.js'
export { FetchSession, type OutagePolicy, type Strangers, type Unreadable } from './session.js'

export type { FoundProvider } from './session-providers.js'
export type { StoreOptions, Unsynced } from './store-queue.js'
