/** The `ls` and `stat` commands for paths in the drive. */

import type { StatPathResponse, StatResponse } from '../../api-protocol/index.js'
import { toDpsError } from '../../base/index.js'
import type { CommandContext, Options } from '../api/context.js'
import { type MemberNames, memberNames } from '../api/node-names.js'
import {
  entryJson,
  isBucket,
  isoTime,
  label,
  longPrefix,
  modeText,
  ownFolders,
  readStateOf,
} from '../api/paths.js'
import { incompleteStreamError } from '../api/unfinished.js'
import { grouped, humanBytes, localTime, shown } from '../output/format.js'
import { exactSize, fileRows, redundancyText, row, statJson } from './stat.js'

/** Implements `ls` for a path in the drive. Prints the entries page by page as they arrive. */
export async function listPath(
  context: CommandContext,
  path: string,
  { long, options }: { long: boolean; options: Options },
): Promise<void> {
  const { client } = await context.node()
  const { signal } = context
  const state = await readStateOf(context, client, options)
  const request = { path, ...state, folderSizes: long, buckets: true }
  let bucket: string | undefined
  let isEmpty = true
  for await (const { entries } of client.namespace.listPath(request, { signal })) {
    bucket ??= entries.find(isBucket)?.path
    isEmpty &&= entries.length === 0
    const lines = entries.map((entry) => {
      if (context.json) return JSON.stringify(entryJson(entry))
      const name = `${context.verbose && entry.cid !== '' ? `${entry.cid} ` : ''}${label(entry)}`
      if (long) return `${longPrefix(entry)}  ${name}`
      const hasSize = isBucket(entry) && !entry.sizeIsPartial
      return hasSize ? `${name}  ${humanBytes(entry.sizeBytes)}` : name
    })
    // Apply backpressure after each page, so that a slow reader doesn't cause a million lines to be
    // buffered in memory.
    if (lines.length > 0) await context.out.writeWithBackpressure(`${lines.join('\n')}\n`)
    if (context.out.closed) return
  }
  if (context.json) return
  if (bucket) context.note(`to list the objects in a bucket, run: dps-node ls ${bucket}`)
  const own = isEmpty && path === '/' && state.at === 0 && (await ownFolders(context, client))
  if (own)
    context.note(`you only have access to ${shown(own.join(', '))}, and no such folder exists`)
}

/**
 * Implements `stat` for a path in the drive. Prints the entry's attributes and policy and, for a
 * file, where it is stored.
 */
export async function statPath(
  context: CommandContext,
  path: string,
  options: Options,
): Promise<void> {
  const { client } = await context.node()
  const { signal, settings } = context
  const state = await readStateOf(context, client, options)
  const answer = await client.namespace.statPath({ path, ...state }, { signal })
  const { entry, policy, policyFrom = null, holders, failuresTolerated = null } = answer
  if (entry === undefined) throw incompleteStreamError()
  // Skip the chunk details of a cold file, because its manifests would have to be downloaded.
  const content =
    entry.kind === 'file' &&
    answer.vault === undefined &&
    (await ownFolders(context, client)) === undefined
      ? await client.content
          .stat({ cid: entry.cid, timeoutMs: settings.get.timeoutMs }, { signal })
          .catch((error) => {
            // The entry can still be shown without the details of its content.
            signal.throwIfAborted()
            context.noteAsIs(
              `note: the file's content is unavailable: ${toDpsError(error).message}`,
            )
            return undefined
          })
      : undefined
  if (!context.json) {
    const own = entry.kind === 'directory' ? await ownFolders(context, client) : undefined
    const isLeading = own?.every((folder) => !`${entry.path}/`.startsWith(`${folder}/`)) === true
    screen(context, answer, { content, isLeading }, await memberNames(context))
    return
  }
  const { name: _, ...known } = entryJson(entry)
  context.value({
    ...(content === undefined ? NO_CONTENT : statJson(content)),
    ...known,
    sha256: entry.sha256 || content?.sha256 || null,
    ctime: isoTime(entry.ctimeNs),
    ...(entry.kind === 'symlink' ? {} : { policy, policyFrom }),
    ...(entry.kind === 'file' ? { holders, failuresTolerated } : {}),
    ...(answer.vault !== undefined && { vault: answer.vault }),
  })
}

const NO_CONTENT = { chunks: 0, chunkSizeBytes: 0, copies: [] }

/** @param isLeading whether it only leads to the caller's folders, so that its entries aren't counted */
function screen(
  context: CommandContext,
  { entry, policy, policyFrom, holders, failuresTolerated, vault }: StatPathResponse,
  { content, isLeading }: { content: StatResponse | undefined; isLeading: boolean },
  { names, hasDisks }: MemberNames,
): void {
  if (entry === undefined) return
  const print = (label: string, text: string) => row(context, label, text)
  const isOwn = policyFrom === undefined || policyFrom === entry.path
  const policyText = isOwn ? policy : `${policy} (from ${shown(policyFrom)})`
  print('Path', shown(entry.path))
  print('Kind', entry.kind)
  if (entry.kind === 'file') {
    print('CID', entry.cid)
    print('Size', exactSize(entry.sizeBytes))
    if (content !== undefined) fileRows(context, content)
    else if (vault !== undefined)
      print('SHA-256', entry.sha256 || 'unknown; the file is verified by its CID')
    print('Policy', policyText)
    if (failuresTolerated !== undefined)
      print('Redundancy', redundancyText(failuresTolerated, { hasDisks }))
    if (vault !== undefined)
      print('Cold', `${holders.length > 0 ? 'partly ' : ''}stored only in the vault ${vault}`)
    for (const holder of holders) print('Stored on', names.get(holder) ?? holder)
    if (content !== undefined) print('Here', exactSize(content.localBytes))
  }
  if (entry.kind === 'directory') {
    if (!isLeading) print('Entries', grouped(entry.entries))
    print('Policy', policyText)
  }
  if (entry.kind === 'symlink') print('Target', shown(entry.target))
  print('Mode', modeText(entry.mode))
  print('Owner', `${entry.uid}:${entry.gid}`)
  print('Modified', localTime(isoTime(entry.mtimeNs)))
  print('Changed', localTime(isoTime(entry.ctimeNs)))
  if (entry.expiresAtMs > 0) print('Expires', localTime(entry.expiresAtMs))
  print('Version', String(entry.version))
}
