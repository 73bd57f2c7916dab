/**
 * Implements `pin` for paths. This node keeps a complete local copy of a pinned folder, including
 * files that are added later.
 */

import type { KeptFolder } from '../../api-protocol/index.js'
import { shellWord } from '../../base/index.js'
import type { CommandContext } from '../api/context.js'
import { incompleteStreamError } from '../api/unfinished.js'
import { usageError } from '../output/errors.js'
import { count, grouped, humanBytes, shown } from '../output/format.js'

/**
 * Pins a folder of the drive on this node, and shows progress while its files are fetched. Throws a
 * usage error for options that apply only to CIDs.
 */
export async function keepFolder(
  context: CommandContext,
  path: string,
  options: Record<string, unknown>,
): Promise<void> {
  for (const name of ['policy', 'ttl', 'name'] as const) {
    if (options[name] === undefined) continue
    throw usageError(
      `--${name} applies only to CIDs, not to the path ${shown(path)}`,
      `for more copies on other nodes: dps-node policy apply ${shellWord(path)} 3-copies`,
    )
  }
  const { client } = await context.node()
  context.progress.start(`pinning ${shown(path)}`)
  let folder: KeptFolder | undefined
  for await (folder of client.content.keepFolder({ path }, { signal: context.signal })) {
    const { files, missingFiles } = folder
    context.progress.updateCount(files - missingFiles, files, 'files')
  }
  context.progress.clear()
  if (folder === undefined) throw incompleteStreamError()
  if (context.json) {
    context.value({ event: 'pinned', ...folderJson(folder) })
    return
  }
  context.line(`pinned ${shown(path)}: ${count(folder.files, 'file')} on this node`)
  if (folder.missingFiles === 0) return
  const missing = count(folder.missingFiles, 'file')
  context.note(`warning: ${missing} can't be fetched right now; the node will retry automatically`)
}

/** Unpins a folder, so that this node no longer has to keep a complete copy of it. */
export async function releaseFolder(context: CommandContext, path: string): Promise<void> {
  const { client } = await context.node()
  await client.content.releaseFolder({ path }, { signal: context.signal })
  if (context.json) context.value({ event: 'unpinned', path })
  else context.line(`unpinned ${shown(path)}`)
}

/** Prints the folders pinned on this node, with their file counts and sizes. */
export async function listKeptFolders(context: CommandContext): Promise<void> {
  const { client } = await context.node()
  const { folders } = await client.content.keptFolders({}, { signal: context.signal })
  for (const folder of folders) {
    if (context.json) {
      context.value(folderJson(folder))
      continue
    }
    const { path, files, sizeBytes, missingFiles } = folder
    const missing = missingFiles === 0 ? '' : `, ${grouped(missingFiles)} of them missing`
    const open = folder.isBusy && missingFiles === 0 ? '; still looking for more' : ''
    context.line(
      `${shown(path)}  (${count(files, 'file')}${missing}, ${humanBytes(sizeBytes)}${open})`,
    )
  }
}

function folderJson({ path, files, sizeBytes, missingFiles, isBusy }: KeptFolder) {
  return { path, files, sizeBytes, missingFiles, ...(isBusy && { isBusy }) }
}
