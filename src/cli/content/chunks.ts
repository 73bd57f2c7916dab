/** Implements `stat --chunks`, which lists a file's chunks and the nodes that store them. */

import type { ApiClient } from '../../client/index.js'
import { isClusterPath } from '../../client/index.js'
import type { CommandContext, Options } from '../api/context.js'
import { newestTarget } from '../api/newest-target.js'
import { memberNames } from '../api/node-names.js'
import { entryAt, readStateOf } from '../api/paths.js'
import { usageError } from '../output/errors.js'
import { humanBytes, shown } from '../output/format.js'

/**
 * Prints the index, CID, size and online holders of each chunk of a file, given as a path or a CID.
 */
export async function listChunks(
  context: CommandContext,
  given: string,
  options: Options,
): Promise<void> {
  const { signal, settings } = context
  const { client } = await context.node()
  const cid = await fileOf(context, client, given, options)
  const { names } = await memberNames(context)
  const nameOf = (peerId: string) => names.get(peerId) ?? peerId
  const request = { cid, timeoutMs: settings.get.timeoutMs }
  for await (const { chunks } of client.content.listChunks(request, { signal })) {
    for (const { index, cid, offset, sizeBytes, holders } of chunks) {
      if (context.json) {
        context.value({ index, cid, offset, sizeBytes, holders })
        continue
      }
      const where = holders.map(nameOf).join(', ') || 'no online node'
      context.line(
        `${`${index}`.padStart(5)}  ${cid}  ${humanBytes(sizeBytes).padStart(9)}  ${where}`,
      )
    }
  }
}

async function fileOf(
  context: CommandContext,
  client: ApiClient,
  given: string,
  options: Options,
): Promise<string> {
  if (!isClusterPath(given)) return (await newestTarget(context, given)).ref
  const state = await readStateOf(context, client, options)
  const { kind, cid, path } = await entryAt(client, given, { ...state, signal: context.signal })
  if (kind === 'file') return cid
  throw usageError(`${shown(path)} is not a file, and only files have chunks`)
}
