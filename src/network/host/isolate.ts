/** Temporarily disconnects a host from all peers, as if its machine had failed. */
import type { DpsLibp2p } from './libp2p.js'

/**
 * Closes all connections and blocks new ones for `durationMs`. Resolves once the connections are
 * closed. After the time has passed, the host and its peers reconnect automatically.
 */
export async function isolate(
  node: DpsLibp2p,
  admission: { isClosed: boolean },
  durationMs: number,
): Promise<void> {
  admission.isClosed = true
  setTimeout(() => {
    admission.isClosed = false
  }, durationMs).unref()
  await Promise.allSettled(node.getConnections().map((connection) => connection.close()))
}
