/**
 * The `cat` command. It is a separate file so that it doesn't load the code that writes local
 * files.
 */

import { isClusterPath } from '../../client/index.js'
import type { CliCommand, CommandContext, Options } from '../api/context.js'
import { readStateOf } from '../api/paths.js'
import { type Opener, resuming } from '../api/resuming.js'
import { RetryingNode } from '../api/retrying-node.js'
import { type NamedTarget, parseAnyTarget, type Target } from '../api/target.js'
import { toStdout } from '../local/stdout.js'
import { lookingFor } from './content.js'
import type { IpfsTarget } from './ipfs-target.js'
import { readTarget } from './read-target.js'

/**
 * Runs `cat`: writes a file, or a byte range of it, to stdout. The file can be a path on the drive,
 * a CID, a ticket or an IPFS CID.
 */
export const cat: CliCommand = async (context, [given], options) => {
  const ofIpfs = await ipfsTarget(String(given), options)
  if (ofIpfs !== undefined) {
    return (await import('./ipfs.js')).catFromIpfs(context, ofIpfs, options)
  }
  const target = await targetOf(String(given))
  const offset = (options.offset as number | undefined) ?? 0
  const length = options.length as number | undefined
  const range = { ...downloadOptions(context), offset, ...(length === undefined ? {} : { length }) }
  // The first request is not retried, so the command fails immediately if the node doesn't respond.
  const connect = async () => {
    const { client } = await context.node()
    return { client, node: new RetryingNode(context, client) }
  }
  if (typeof target === 'string') {
    const { client, node } = await connect()
    const state = await readStateOf(context, client, options)
    const first = await client.downloadPath(target, { ...range, ...state })
    // Resume only with the same CID, so that two versions are never spliced together. An empty CID
    // matches no file.
    const same = { ...state, cid: first.cid ?? '' }
    const rest: Opener = (client, range) => client.downloadPath(target, { ...range, ...same })
    return toStdout(context, resuming(node, range, rest, first))
  }
  const flags = [
    ...(offset > 0 ? [`--offset ${offset}`] : []),
    ...(length === undefined ? [] : [`--length ${length}`]),
  ]
  await readTarget(context, target, {
    hintFor: (other) => [`run: dps-node cat ${other}`, ...flags].join(' '),
    async withNode({ cid, names }) {
      const { client, node } = await connect()
      if (length === 0) return
      context.progress.waiting(lookingFor(cid))
      const open: Opener = (client, range) => client.download(cid, { ...range, path: names })
      await toStdout(context, resuming(node, range, open, await open(client, range)))
    },
    async withPeer(target, peer) {
      await (await import('./temporary-get.js')).catAsTemporaryPeer(context, target, range, peer)
    },
  })
}

/**
 * Parses a CID or ticket up front, so that an invalid one fails before a node is started. A path on
 * the drive is returned unchanged.
 */
export async function targetOf(given: string): Promise<Target | NamedTarget | string> {
  return isClusterPath(given) ? given : parseAnyTarget(given)
}

/**
 * Parses the argument as an IPFS target. Returns undefined if it is a path on the drive or a native
 * dps-node CID.
 */
export async function ipfsTarget(given: string, options: Options): Promise<IpfsTarget | undefined> {
  if (isClusterPath(given) && options.from === undefined) return undefined
  return (await import('./ipfs-target.js')).parseIpfsTarget(given, options)
}

/** Returns the options for a download: the `get.timeout` setting and the command's abort signal. */
export function downloadOptions({ settings, signal }: CommandContext) {
  return { timeoutMs: settings.get.timeoutMs, signal }
}
