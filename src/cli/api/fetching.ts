/** Decides whether a node or a temporary peer fetches a CID or a ticket. */
import { opendirSync } from 'node:fs'
import { MINUTE_MS } from '../../base/index.js'
import { hasDataDir } from '../../client/index.js'
import type { CommandContext } from './context.js'
import type { Target } from './target.js'

/** The flags that only a temporary peer can follow. */
const NETWORK_KEYS = ['network.bootstrap', 'network.listen', 'network.mdns']

const OUTAGE_TIMEOUT_MS = 5 * MINUTE_MS

/** How long a fetch that has begun waits for its peers to come back. 0 if the user has chosen `get.timeout`, which then applies. */
export function outageTimeoutMs({ sources }: CommandContext): number {
  return (sources.get('get.timeout') ?? 'default') === 'default' ? OUTAGE_TIMEOUT_MS : 0
}

/** Whether the user has given a flag that configures the network of a temporary peer. */
export function hasNetworkFlags({ sources }: CommandContext): boolean {
  return NETWORK_KEYS.some((key) => sources.get(key) === 'flag')
}

/** Whether the user has neither a node nor a drive. A data directory that can't be read doesn't count as missing. */
export function hasNoNode({ isRemote, settings: { dataDir } }: CommandContext): boolean {
  if (isRemote || hasDataDir(dataDir)) return false
  try {
    opendirSync(dataDir).closeSync()
    return true
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'ENOENT'
  }
}

/**
 * Whether a temporary peer must fetch the target. A bare CID goes to the user's node or drive if there is one, even if it is
 * not running, because a search would reveal a private CID to strangers. A ticket is no secret, and goes to a node only if
 * that runs on this machine and talks to strangers.
 */
export async function needsTemporaryPeer(
  context: CommandContext,
  target: Target,
): Promise<boolean> {
  const { node } = context.settings
  if (hasNetworkFlags(context)) return true
  if (target.publisher === undefined) return hasNoNode(context)
  if (context.isRemote || node.mode === 'cluster_only' || node.mode === 'local_only') return true
  return (await context.findNode()) === undefined
}

/** Makes the node connect to the publisher of a ticket, while the command continues. Other peers may have the content too. */
export async function introducePublisher(
  context: CommandContext,
  { publisher }: Pick<Target, 'publisher'>,
): Promise<void> {
  if (publisher === undefined) return
  const { client } = await context.node()
  const ended = new AbortController()
  context.closeAtEnd(async () => ended.abort())
  client.node.swarmIntroduce(publisher, { signal: ended.signal }).catch((error) => {
    if (ended.signal.aborted) return
    const { message } = context.explain(error)
    context.noteAsIs(`note: could not connect to the publisher (${message}); searching for others`)
  })
}
