/** The `du` command, which prints the total sizes of folders. */

import type { StatusResponse_Past } from '../../api-protocol/index.js'
import { toDpsError } from '../../base/index.js'
import type { ApiClient } from '../../client/index.js'
import { isClusterPath } from '../../client/index.js'
import { formatDuration } from '../../config/index.js'
import type { CliCommand } from '../api/context.js'
import { newestTarget } from '../api/newest-target.js'
import { isBucket } from '../api/paths.js'
import { grouped, humanBytes, localDay, shown } from '../output/format.js'

interface Sized {
  name: string
  /**
   * The entry's full path. Set only for S3 buckets, because their paths (`s3://…`) can't be derived
   * from the parent folder.
   */
  path?: string
  isFolder: boolean
  sizeBytes: number
}

/** Runs `du`: prints the total size of each subfolder, followed by that of the folder itself. */
export const du: CliCommand = async (context, [given = '/'], options) => {
  const path = String(given)
  const stale = options.stale === true
  const { signal, settings } = context
  const target = isClusterPath(path) ? undefined : await newestTarget(context, path)
  const { client } = await context.node()
  let total = 0
  const print = (name: string, sizeBytes: number) => {
    if (context.json) context.value({ path: name, sizeBytes })
    else context.line(`${humanBytes(sizeBytes).padStart(9)}  ${shown(name)}`)
  }
  const entries: AsyncIterable<Sized> =
    target === undefined
      ? pathEntries(client, path, { stale, signal })
      : contentEntries(client, { cid: target.ref, timeoutMs: settings.get.timeoutMs }, signal)
  context.progress.waiting(`calculating the size of ${path}`)
  for await (const { name, isFolder, sizeBytes, ...entry } of entries) {
    total += sizeBytes
    if (isFolder) print(entry.path ?? `${path.replace(/\/$/, '')}/${name}`, sizeBytes)
  }
  print(path, total)
  if (path !== '/' || context.json) return
  const { past } = await client.node.status({}, { signal })
  if (past === undefined || (past.isPartial ? past.totalBytes : past.sizeBytes) === 0) return
  context.note(`the trash holds ${trashUsageLine(past)}; free it with: dps-node trash empty --all`)
}

/**
 * Lists the entries under a CID with their sizes. No recursion is needed, because a folder's
 * manifest records the size of each subfolder.
 */
async function* contentEntries(
  client: ApiClient,
  request: { cid: string; timeoutMs: number },
  signal: AbortSignal,
): AsyncGenerator<Sized> {
  for await (const { name, kind, sizeBytes } of client.content.list(request, { signal })) {
    yield { name, isFolder: kind === 'directory', sizeBytes }
  }
}

interface ReadOptions {
  stale: boolean
  signal: AbortSignal
}

async function* pathEntries(
  client: ApiClient,
  path: string,
  { stale, signal }: ReadOptions,
): AsyncGenerator<Sized> {
  const request = { path, stale, folderSizes: true, buckets: true }
  for await (const { entries } of client.namespace.listPath(request, { signal })) {
    for (const { name, kind, path: below, sizeBytes, sizeIsPartial } of entries) {
      const isFolder = kind === 'directory'
      // The node reports no size for a folder that the caller can see only because it is an
      // ancestor of their own folders.
      const isKnown = !isFolder || (sizeBytes > 0 && !sizeIsPartial)
      const size = isKnown ? sizeBytes : await bytesBelow(client, below, { stale, signal })
      yield {
        name,
        isFolder,
        sizeBytes: size,
        ...(isBucket({ name, path: below }) && { path: below }),
      }
    }
  }
}

async function bytesBelow(
  client: ApiClient,
  folder: string,
  options: ReadOptions,
): Promise<number> {
  let bytes = 0
  try {
    for await (const { sizeBytes } of pathEntries(client, folder, options)) bytes += sizeBytes
  } catch (error) {
    // The folder was removed after it was listed.
    if (toDpsError(error).code !== 'NOT_FOUND') throw error
  }
  return bytes
}

/**
 * Formats the space used by the trash and earlier versions, for example `1.5 GiB: 3 removed, 12
 * replaced, kept for 7d; the history needs 1.2 GiB of it, until 2027-01-21 at the latest`. If there
 * are too many versions to count, it gives an estimate: `up to 9.0 GiB in about 25,000 entries,
 * kept for 7d`.
 */
export function trashUsageLine({ removed, replaced, ...past }: StatusResponse_Past): string {
  const kept = `kept for ${formatDuration(past.windowMs)}`
  if (past.isPartial) {
    const total = `up to ${humanBytes(past.totalBytes)} in about ${grouped(past.totalEntries)} entries`
    const only = `; up to ${humanBytes(past.historyOnlyBytes)} of it is kept only for the history`
    return `${total}, ${kept}${past.historyOnlyBytes === 0 ? '' : only}`
  }
  const numbers = `${grouped(removed)} removed, ${grouped(replaced)} replaced`
  const needed =
    past.historyBytes === 0
      ? ''
      : `; the history needs ${humanBytes(past.historyBytes)} of it, until ${localDay(past.historyUntilMs)} at the latest`
  return `${humanBytes(past.sizeBytes)}: ${numbers}, ${kept}${needed}`
}
