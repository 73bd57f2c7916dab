/**
 * The libp2p host, peer discovery, and the request/response calls that every protocol uses.
 *
 * Goals: peers can be found and reached; calls have deadlines, cancellation, error codes and
 * end-to-end backpressure on one long-lived stream per peer; a misbehaving peer does not affect
 * other peers.
 *
 * Non-goals: the meaning of the calls (see exchange), and who is authorized to make them.
 *
 * @example
 * const server = new CallServer({ streams: host, log }, { protocol, handlers, maxBodyBytes })
 * const client = new CallClient({ streams: host, log }, { protocol, maxBodyBytes })
 * const { payload, body } = await client.call(peerId, 'echo', { payload }, { signal, timeoutMs })
 */

export type { CallComponents } from './calls/client.js'
export * from './calls/client.js'
export * from './calls/server.js'
export * from './calls/types.js'
export { Dialer, type PeerConnection } from './dialer.js'
export { DhtClient } from './discovery/dht-client.js'
export * from './discovery/discovery.js'
export { IpfsDht } from './discovery/ipfs-dht.js'
export type { Provider } from './discovery/search.js'
export { messagesOf, type StreamMessages } from './frames/messages.js'
export { FrameReader } from './frames/reader.js'
export { StreamSocket } from './frames/stream-socket.js'
export { FrameWriter } from './frames/writer.js'
export { Guest } from './host/guest.js'
export * from './host/identity.js'
export type { HostInit } from './host/init.js'
export { withoutOldPeers } from './host/old-peers.js'
export type { ReservedStream } from './host/reserved.js'
export * from './host.js'
export { ownMacs } from './mac-addresses.js'
export type { RelayCode, RelayGrant, RelayStatus } from './relay/attachments.js'
export { GrantFile } from './relay/grant-file.js'
export { HouseholdStore } from './relay/household-store.js'
