/** Decides whether a node or a temporary peer handles a CID or a ticket. */
import { opendirSync } from 'node:fs'
import { MINUTE_MS } from '../../base/index.js'
import { hasDataDir } from '../../client/index.js'
import type { CommandContext } from './context.js'
import type { Target } from './target.js'

/** Network settings that only a temporary peer can apply when they are given as flags. */
const NETWORK_KEYS = ['network.bootstrap', 'network.listen', 'network.mdns']

const OUTAGE_TIMEOUT_MS = 5 * MINUTE_MS

/**
 * Returns how long a fetch in progress waits for its peers to reconnect. Returns 0 if the user has
 * set `get.timeout`, which applies instead.
 */
export function outageTimeoutMs({ sources }: CommandContext): number {
  return (sources.get('get.timeout') ?? 'default') === 'default' ? OUTAGE_TIMEOUT_MS : 0
}

/** Checks whether the user passed a flag that configures the network of a temporary peer. */
export function hasNetworkFlags({ sources }: CommandContext): boolean {
  return NETWORK_KEYS.some((key) => sources.get(key) === 'flag')
}

/**
 * Checks whether the user has no node to use: there is no remote node, and the data directory is
 * missing or uninitialized. Returns false if the directory is unreadable.
 */
export function hasNoNode({ isRemote, settings: { dataDir } }: CommandContext): boolean {
  if (isRemote || hasDataDir(dataDir)) return false
  try {
    opendirSync(dataDir).closeSync()
    return true
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'ENOENT'
  }
}

/** Checks whether the mode of this machine's node keeps it away from peers outside its cluster. */
export function isClosedToStrangers({ settings: { node } }: CommandContext): boolean {
  return node.mode === 'cluster_only' || node.mode === 'local_only'
}

/**
 * Decides whether a ticket is fetched or published by a temporary peer. A node does that only if it
 * is running on this machine and connects to peers outside its cluster.
 */
export async function ticketNeedsTemporaryPeer(context: CommandContext): Promise<boolean> {
  if (hasNetworkFlags(context) || context.isRemote || isClosedToStrangers(context)) return true
  return (await context.findNode()) === undefined
}

/**
 * Decides whether the target must be fetched by a temporary peer instead of a node.
 *
 * A bare CID goes to the user's node or drive if there is one, even if it isn't running, because a
 * public search would reveal a private CID to untrusted peers. A ticket is not secret.
 */
export async function needsTemporaryPeer(
  context: CommandContext,
  target: Target,
): Promise<boolean> {
  if (target.publisher !== undefined) return await ticketNeedsTemporaryPeer(context)
  return hasNetworkFlags(context) || hasNoNode(context)
}

/**
 * Asks the node to connect to a ticket's publisher and holders, all at once and in the background. If
 * none of them responds, it only prints a note, because other peers may have the file too.
 */
export async function introducePublisher(
  context: CommandContext,
  { publisher, holders = [], cid, isIntroduced }: Omit<Target, 'names' | 'ref'>,
): Promise<void> {
  if (publisher === undefined || isIntroduced) return
  const { client } = await context.node()
  const ended = new AbortController()
  context.onClose(async () => ended.abort())
  const dials = [publisher, ...holders].map((peer) =>
    client.node.swarmIntroduce({ ...peer, cid }, { signal: ended.signal }),
  )
  Promise.any(dials).catch(({ errors: [error] }: AggregateError) => {
    if (ended.signal.aborted) return
    const { message } = context.explain(error)
    const others = holders.length > 0 ? ' or to a holder in the ticket' : ''
    context.noteAsIs(
      `note: could not connect to the publisher (${message})${others}; searching for other peers`,
    )
  })
}
