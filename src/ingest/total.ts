/** Computes the total number of bytes to publish, concurrently with the publish itself. */

import { type AbortOptions, delay } from '../base/index.js'
import type { LocalFile } from './known-files.js'
import { listFolder } from './list-folder.js'
import type { PublishFilter } from './publish-filter.js'

/**
 * Delay, in milliseconds, before folders are scanned for their total size. An operation that
 * finishes sooner does not need a total.
 */
const BEGIN_AFTER_MS = 300

/** Returns a new filter for a source folder, or undefined to include all of its entries. */
export type FilterOfRoot = (root: string) => PublishFilter | undefined

/**
 * Returns the total size, in bytes, of all files at or under the given paths. Unreadable entries
 * count as 0. It scans the same folders as the publish, which is cheap because the operating system
 * caches them.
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
