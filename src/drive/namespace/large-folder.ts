import type { AbortOptions } from '../../base/index.js'
import { type DirectoryId, listEntries, type View } from '../../metadata/index.js'

/** The state is sealed before this many entries are removed at once. */
const LARGE_ENTRIES = 1000

/** Whether so much is below a folder that its removal should be preceded by a new block. */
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
