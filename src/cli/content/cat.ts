/** The command `cat`. In a file of its own, because it needs none of the code that writes files. */

import type { CliCommand, CommandContext, Options } from '../api/context.js'
import { readStateOf } from '../api/paths.js'
import { isClusterPath, parseTarget, type Target } from '../api/target.js'
import { toStdout } from '../local/stdout.js'
import { lookingFor } from './content.js'
import type { IpfsTarget } from './ipfs-target.js'

export const cat: CliCommand = async (context, [given], options) => {
  const ofIpfs = await ipfsTarget(String(given), options)
  if (ofIpfs !== undefined) {
    return (await import('./ipfs.js')).catFromIpfs(context, ofIpfs, options)
  }
  const target = await targetOf(String(given))
  const { client } = await context.node()
  const offset = (options.offset as number | undefined) ?? 0
  const length = options.length as number | undefined
  const range = { ...downloadOptions(context), offset, ...(length === undefined ? {} : { length }) }
  if (typeof target === 'string') {
    const state = await readStateOf(context, client, options)
    await toStdout(context, client.downloadPath(target, { ...range, ...state }))
    return
  }
  if (length === 0) return
  context.progress.waiting(lookingFor(target.cid))
  await toStdout(context, client.download(target.cid, { ...range, path: target.names }))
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
