/** Counts the total number of bytes to publish, while publishing is already running. */

import { type AbortOptions, delay } from '../base/index.js'
import type { LocalFile } from './known-files.js'
import { listFolder } from './list-folder.js'
import type { PublishFilter } from './publish-filter.js'

/** Operations that take less time need no total. */
const BEGIN_AFTER_MS = 300

/** Returns a new filter for a folder that was given as a source, or undefined to include all its entries. */
export type FilterOfRoot = (root: string) => PublishFilter | undefined

/**
 * Returns the size of all files at and below these paths. Unreadable ones count as 0. It reads
 * the same folders as the publish, which is cheap because the system has them in its cache.
 */
export async function totalBytes(
  sources: readonly LocalFile[],
  { filterOf, ...options }: AbortOptions & { filterOf?: FilterOfRoot | undefined } = {},
): Promise<number> {
  let total = 0
  const folders: { path: string; filter: PublishFilter | undefined }[] = []
  const count = ({ path, stats }: LocalFile, filter: PublishFilter | undefined) => {
    if (stats.isDirectory()) folders.push({ path, filter })
    else if (stats.isFile()) total += Number(stats.size)
  }
  for (const source of sources) count(source, filterOf?.(source.path))
  if (folders.length > 0) await delay(BEGIN_AFTER_MS, options)
  for (let folder = folders.pop(); folder !== undefined; folder = folders.pop()) {
    const { path, filter } = folder
    try {
      for await (const page of await listFolder(path, { ...options, filter })) {
        for (const entry of page) if ('stats' in entry) count(entry, filter)
      }
    } catch {
      options.signal?.throwIfAborted()
    }
  }
  return total
}
