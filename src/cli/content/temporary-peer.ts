/** Starts the temporary peer of a command, with the network settings of the user. */
import { createLog } from '../../observability/index.js'
import { TemporaryPeer, type TemporaryPeerInit } from '../../temporary/index.js'
import type { CommandContext } from '../api/context.js'

/** Returns a peer that doesn't listen yet, and stops it when the command ends. */
export async function createTemporaryPeer(
  context: CommandContext,
  init: Pick<TemporaryPeerInit, 'role' | 'onServed'>,
): Promise<TemporaryPeer> {
  const { settings, sources } = context
  const { network } = settings
  // The command prints its own messages. The configured ports may be those of a node.
  const isChosen = (key: string) => ['flag', 'env'].includes(sources.get(key) ?? '')
  const level = isChosen('log.level') ? settings.log.level : 'error'
  const anyPort = (addr: string) => addr.replace(/\/(tcp|udp)\/\d+/, '/$1/0')
  const peer = await TemporaryPeer.create({
    ...init,
    log: await createLog({ level, format: settings.log.format }),
    rateBytesPerSecondMax: settings.exchange.uploadLimitBytes,
    host: {
      listen:
        sources.get('network.listen') === 'flag' ? network.listen : network.listen.map(anyPort),
      localIpv6: network.isDefaultListen === true,
      bootstrap: network.bootstrap,
      mdns: network.mdns,
      name: settings.node.name,
      version: settings.version,
      dialTimeoutMs: network.dialTimeoutMs,
    },
  })
  context.closeAtEnd(() => peer.stop())
  return peer
}
