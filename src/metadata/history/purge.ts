/** Permanently destroys exactly the files that `purge-plan.ts` has listed. */
import { type AbortOptions, DpsError, toDpsError, UPLOADS_FOLDER } from '../../base/index.js'
import { cidOfBytes, formatCid } from '../../content/index.js'
import type { StateClient } from '../client/index.js'
import { contentOf, isNamed, isSameFile } from '../contents/index.js'
import {
  DRAFT_SUFFIX,
  listEntries,
  namesOf,
  PAST_VERSIONS_MAX,
  PRUNE_NAMES_MAX,
  PURGE_ITEMS_MAX,
  pastVersionOf,
  ROOT_DIRECTORY,
  readEntry,
} from '../namespace/index.js'
import { textOfKey, type View } from '../state-machine/index.js'
import type { ContentUse, KeptFile } from './kept-files.js'
import { type PurgePlan, type PurgeTarget, planPurge } from './purge-plan.js'

export interface PurgeRequest extends PurgeTarget {
  /** If true, only lists what would be destroyed. */
  dryRun?: boolean
  /**
   * The plan id from an earlier response. Nothing is destroyed if the list of files has changed
   * since then.
   */
  planId?: string
}

export interface Purged {
  /** The files, earlier versions and pins that are destroyed. */
  items: ContentUse[]
  /** Paths of the removed folders and symlinks that are deleted from the trash. */
  dropped: string[]
  /** Other files and pins with identical content. They are kept, and so is their data. */
  others: ContentUse[]
  planId: string
}

type Executor = StateClient

/**
 * Plans a purge and carries it out, unless it is a dry run. Returns the list of affected items.
 *
 * @param request.by peer id of this node
 * @throws the errors of {@link planPurge}
 * @throws ABORTED if the files have changed since they were listed
 */
export async function purgeFiles(
  metadata: Executor,
  { dryRun = false, planId, by, nowMs, ...target }: PurgeRequest & { by: string; nowMs: number },
  options: AbortOptions = {},
): Promise<Purged> {
  const view = await metadata.read(options)
  const plan = await planPurge(view, target, { ...options, nowMs })
  if (planId !== undefined && planId !== plan.id) {
    throw new DpsError('ABORTED', 'the files have changed since they were listed', {
      hint: 'nothing was destroyed; run the command again',
    })
  }
  if (!dryRun) {
    await dropDrafts(metadata, view, options)
    await destroy(metadata, plan, by, options)
  }
  const { files, pins, dropped, others, id } = plan
  return {
    items: [...files, ...pins],
    dropped: dropped.map(({ path }) => path),
    others,
    planId: id,
  }
}

/**
 * Removes the drafts of all uploads, because there is no way to tell which of them contain data of
 * a purged file. Their parts are released immediately, so that the garbage collection that follows
 * the purge erases them.
 */
async function dropDrafts(metadata: Executor, view: View, options: AbortOptions): Promise<void> {
  const uploads = readEntry(view, ROOT_DIRECTORY, UPLOADS_FOLDER)
  if (uploads?.kind !== 'directory') return
  const asNode = options.signal ? { signal: options.signal } : {}
  for await (const page of listEntries(view, uploads.directoryId, options)) {
    for (const { name, directoryId } of page) {
      if (directoryId === undefined || !name.endsWith(DRAFT_SUFFIX)) continue
      const place = { directoryId: uploads.directoryId, names: [name] }
      await metadata.execute({ type: 'remove', place, recursive: true }, options).catch((error) => {
        // The draft was removed concurrently.
        if (toDpsError(error).code !== 'NOT_FOUND') throw error
      })
      for (let isLeft = true; isLeft; ) {
        const names = await namesOf(
          await metadata.read(options),
          directoryId,
          PRUNE_NAMES_MAX,
          options,
        )
        const { left } = await metadata.execute({ type: 'prune', directoryId, names }, asNode)
        isLeft = left > 0 && names.length > 0
      }
    }
  }
}

async function destroy(
  metadata: Executor,
  { files, pins, dropped, others }: PurgePlan,
  by: string,
  options: AbortOptions,
): Promise<void> {
  const contents = new Map<string, { item: ContentUse; files: KeptFile[] }>()
  for (const item of [...files, ...pins]) contents.set(textOfKey(item.fileId), { item, files: [] })
  for (const file of files) contents.get(textOfKey(file.fileId))!.files.push(file)
  for (const { fileId } of pins) {
    // Record the purge before unpinning, because afterwards the content's extent may no longer be
    // known.
    await metadata.execute({ type: 'purge', fileId, entries: [], versions: [], by }, options)
    await metadata.execute({ type: 'unpinContent', fileId }, options)
  }
  for (const { item, files } of contents.values()) {
    let left = files
    do {
      const some = left.slice(0, PURGE_ITEMS_MAX)
      const entries = some.filter(({ version }) => version === undefined)
      const versions = some.flatMap(({ version }) => version?.number ?? [])
      await metadata.execute({ type: 'purge', fileId: item.fileId, entries, versions, by }, options)
      // With large files, the command may stop before it has processed every item.
      const view = await metadata.read(options)
      left = [...some.filter((file) => isThere(view, file)), ...left.slice(some.length)]
    } while (left.length > 0)
  }
  for (let at = 0; at < dropped.length; at += PAST_VERSIONS_MAX) {
    const versions = dropped.slice(at, at + PAST_VERSIONS_MAX).map(({ number }) => number)
    await metadata.execute({ type: 'dropVersions', versions, expiredOnly: false, by }, options)
  }
  const after = await metadata.read(options)
  for (const { fileId } of others) contents.delete(textOfKey(fileId))
  for (const { item } of contents.values()) {
    if (item.sizeBytes === 0 || !isNamed(contentOf(after, item.fileId))) continue
    throw new DpsError('ABORTED', `${item.path} was copied or moved while it was being purged`, {
      hint: `list the remaining copies with: dps-node purge --dry-run ${formatCid(cidOfBytes(item.fileId))}`,
    })
  }
}

function isThere(view: View, { version, directoryId, name, fileId }: KeptFile): boolean {
  const entry = version
    ? pastVersionOf(view, version.number)?.entry
    : readEntry(view, directoryId, name)
  return entry?.kind === 'file' && isSameFile(entry.fileId, fileId)
}
