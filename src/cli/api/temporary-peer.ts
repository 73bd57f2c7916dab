/** Creates a command's temporary peer from the user's network settings. */

import { TemporaryPeer, type TemporaryPeerInit } from '../../ephemeral-peer/index.js'
import { createLog } from '../../observability/index.js'
import type { CommandContext } from './context.js'
import type { Target } from './target.js'

/** Creates a temporary peer without starting it. The peer is stopped when the command finishes. */
export async function createTemporaryPeer(
  context: CommandContext,
  init: Pick<TemporaryPeerInit, 'role' | 'onServed'>,
): Promise<TemporaryPeer> {
  const { settings, sources } = context
  const { network } = settings
  // Log only errors by default, because the command prints its own messages. Use any free port,
  // because a node may be using the configured ones.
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
  context.onClose(() => peer.stop())
  return peer
}

/** Starts a temporary peer that fetches, and dials the peers of a ticket in the background. */
export async function startFetcher(
  context: CommandContext,
  { publisher, holders }: Pick<Target, 'publisher' | 'holders'>,
): Promise<TemporaryPeer> {
  const peer = await createTemporaryPeer(context, { role: 'fetcher' })
  await peer.start(publisher, holders)
  return peer
}
