/** Counts the total number of bytes to publish, while publishing is already running. */

import { type AbortOptions, delay } from '../base/index.js'
import type { LocalFile } from './known-files.js'
import { listFolder } from './list-folder.js'

/** Operations that take less time need no total. */
const BEGIN_AFTER_MS = 300

/**
 * Returns the size of all files at and below these paths. Unreadable ones count as 0. It reads
 * the same folders as the publish, which is cheap because the system has them in its cache.
 */
export async function totalBytes(
  sources: readonly LocalFile[],
  options: AbortOptions = {},
): Promise<number> {
  let total = 0
  const folders: string[] = []
  const count = ({ path, stats }: LocalFile) => {
    if (stats.isDirectory()) folders.push(path)
    else if (stats.isFile()) total += Number(stats.size)
  }
  sources.forEach(count)
  if (folders.length > 0) await delay(BEGIN_AFTER_MS, options)
  for (let folder = folders.pop(); folder !== undefined; folder = folders.pop()) {
    try {
      for await (const page of await listFolder(folder, options)) {
        for (const entry of page) if ('stats' in entry) count(entry)
      }
    } catch {
      options.signal?.throwIfAborted()
    }
  }
  return total
}
