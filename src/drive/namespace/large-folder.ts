import type { AbortOptions } from '../../base/index.js'
import { type DirectoryId, listEntries, type View } from '../../metadata/index.js'

/**
 * Minimum number of entries for a folder to count as large. A history block is sealed before a
 * large folder is removed.
 */
const LARGE_ENTRIES = 1000

/**
 * Checks whether a folder is large enough that a history block should be sealed before it is
 * removed. Entries are counted recursively.
 */
export async function isLargeFolder(
  view: View,
  folder: DirectoryId | undefined,
  options: AbortOptions,
): Promise<boolean> {
  const folders = [folder]
  let left = LARGE_ENTRIES
  for (let id = folders.pop(); id !== undefined; id = folders.pop()) {
    for await (const page of listEntries(view, id, { ...options, limit: left })) {
      left -= page.length
      if (left <= 0) return true
      folders.push(...page.flatMap(({ directoryId = [] }) => directoryId))
    }
  }
  return false
}
