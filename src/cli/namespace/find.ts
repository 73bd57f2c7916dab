/** The `find` command. */
import type { CliCommand } from '../api/context.js'
import { entryJson, label, longPrefix } from '../api/paths.js'
import { clusterPath } from '../api/target.js'
import { usageError } from '../output/errors.js'

/**
 * The largest result limit that the API accepts. It is used when `--limit` is omitted, because the
 * API's default would silently truncate the results.
 */
const ALL = 2 ** 32 - 1

/**
 * Implements `find`: lists the entries below a folder whose paths match the given words or glob
 * pattern.
 */
export const find: CliCommand = async (context, [pattern, folder = '/'], options) => {
  const text = String(pattern)
  if (text.trim() === '' || text.startsWith('/')) {
    throw usageError(
      'find expects a name pattern first, followed by the folder to search',
      'for example: dps-node find "*.pdf" /docs',
    )
  }
  const path = clusterPath(String(folder))
  const request = { text, path, limit: Number(options.limit ?? ALL), stale: options.stale === true }
  const { client } = await context.node()
  let found = 0
  for await (const { entries } of client.namespace.searchPaths(request, {
    signal: context.signal,
  })) {
    found += entries.length
    for (const entry of entries) {
      // Search results don't include the total size of a folder.
      const prefix = options.long ? `${longPrefix(entry, entry.kind === 'file')}  ` : ''
      if (context.json) context.value(entryJson(entry))
      else context.line(`${prefix}${label({ ...entry, name: entry.path })}`)
    }
    if (context.out.closed) return
  }
  if (found === 0 && !context.json) context.note('nothing found')
}
