/** The command `cat`. In a file of its own, because it needs none of the code that writes files. */

import { isClusterPath } from '../../client/index.js'
import type { CliCommand, CommandContext, Options } from '../api/context.js'
import { introducePublisher, needsTemporaryPeer } from '../api/fetching.js'
import { LastingNode } from '../api/lasting-node.js'
import { readStateOf } from '../api/paths.js'
import { type Opener, resuming } from '../api/resuming.js'
import { parseTarget, type Target } from '../api/target.js'
import { toStdout } from '../local/stdout.js'
import { lookingFor } from './content.js'
import type { IpfsTarget } from './ipfs-target.js'

export const cat: CliCommand = async (context, [given], options) => {
  const ofIpfs = await ipfsTarget(String(given), options)
  if (ofIpfs !== undefined) {
    return (await import('./ipfs.js')).catFromIpfs(context, ofIpfs, options)
  }
  const target = await targetOf(String(given))
  const offset = (options.offset as number | undefined) ?? 0
  const length = options.length as number | undefined
  const range = { ...downloadOptions(context), offset, ...(length === undefined ? {} : { length }) }
  if (typeof target !== 'string' && (await needsTemporaryPeer(context, target)))
    return (await import('./temporary-get.js')).catAsTemporaryPeer(context, target, range)
  const { client } = await context.node()
  // The first request fails at once if the node doesn't answer.
  const node = new LastingNode(context, client)
  if (typeof target === 'string') {
    const state = await readStateOf(context, client, options)
    const first = await client.downloadPath(target, { ...range, ...state })
    // No file has the empty CID, so two versions are never joined.
    const same = { ...state, cid: first.cid ?? '' }
    const rest: Opener = (client, range) => client.downloadPath(target, { ...range, ...same })
    return toStdout(context, resuming(node, range, rest, first))
  }
  if (length === 0) return
  await introducePublisher(context, target)
  context.progress.waiting(lookingFor(target.cid))
  const open: Opener = (client, range) =>
    client.download(target.cid, { ...range, path: target.names })
  await toStdout(context, resuming(node, range, open, await open(client, range)))
}

/** Parses a CID at once, so that a wrong one fails before a node is started. Paths stay as they are. */
export async function targetOf(given: string): Promise<Target | string> {
  return isClusterPath(given) ? given : parseTarget(given)
}

/** Returns undefined if `given` is a path of the cluster or a CID of this program. */
export async function ipfsTarget(given: string, options: Options): Promise<IpfsTarget | undefined> {
  if (isClusterPath(given) && options.from === undefined) return undefined
  return (await import('./ipfs-target.js')).parseIpfsTarget(given, options)
}

export function downloadOptions({ settings, signal }: CommandContext) {
  return { timeoutMs: settings.get.timeoutMs, signal }
}
