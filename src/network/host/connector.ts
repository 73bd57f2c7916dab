/** A libp2p service that exposes internals that are not part of libp2p's public interface. */
import type {
  Connection,
  MultiaddrConnection,
  PeerId,
  Upgrader,
  UpgraderOptions,
} from '@libp2p/interface'
import type { Multiaddr } from '@multiformats/multiaddr'
import type { RaceComponents } from './address-race.js'
import { withMembers } from './proxy.js'

export interface Connector extends RaceComponents {
  connectionManager: unknown
  /** Returns all addresses that this node listens on, including its peer id. */
  listenAddrs(): Multiaddr[]
  /**
   * Dials an address directly, bypassing libp2p's dial queue, which would merge it with another
   * dial to the same peer.
   */
  dialAtOnce(
    addr: Multiaddr,
    options: { signal: AbortSignal; initiator: boolean; localPort: number | undefined },
  ): Promise<Connection>
}

interface Components {
  peerId: PeerId
  upgrader: Upgrader
  transportManager: RaceComponents['transportManager'] & { getAddrs(): Multiaddr[] }
  connectionManager: unknown
}

/** Creates the service from libp2p's components. */
export function connector(components: Components): Connector {
  const { peerId, transportManager, upgrader, connectionManager } = components
  return {
    upgrader,
    transportManager,
    connectionManager,
    dialAtOnce: (addr, options) => {
      // With `initiator: false`, libp2p still runs yamux in the client role unless the socket's
      // direction is changed too.
      const upgradeOutbound = (socket: MultiaddrConnection, settings: UpgraderOptions) => {
        if (!options.initiator) socket.direction = 'inbound'
        return upgrader.upgradeOutbound(socket, settings)
      }
      const transport = transportManager.dialTransportForMultiaddr(addr)!
      return transport.dial(addr, {
        ...options,
        upgrader: withMembers(upgrader, { upgradeOutbound }),
      })
    },
    listenAddrs: () =>
      transportManager.getAddrs().map((addr) => addr.encapsulate(`/p2p/${peerId}`)),
  }
}
