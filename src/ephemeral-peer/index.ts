/**
 * Temporary peers, which publish or fetch for the duration of one command and need no data
 * directory.
 *
 * Goals: use the same CIDs and exchange protocol as a node, without a chunk store. Chunks are
 * served directly from the user's files, and each one is verified when it is read, so that no other
 * data can ever be served.
 *
 * Non-goals: persisting anything, joining clusters, and accepting chunks pushed by other peers.
 *
 * @example
 * const peer = await TemporaryPeer.create({ role: 'fetcher', host, rateBytesPerSecondMax: 0, log })
 * await peer.start(publisher)
 * const reader = peer.open(cid, { publisher, timeoutMs: 30_000, signal })
 * await reader.read(cid, { consume: (bytes, offset) => write(bytes, offset) })
 * await peer.stop()
 */
export { TemporaryPeer, type TemporaryPeerInit } from './peer.js'
export type { TemporaryReader } from './reader.js'
