/** The command `find`. */
import type { CliCommand } from '../api/context.js'
import { entryJson, label, longPrefix } from '../api/paths.js'
import { clusterPath } from '../api/target.js'
import { usageError } from '../output/errors.js'

/** The largest limit of the API. Its default would cut the list short without a word. */
const ALL = 2 ** 32 - 1

export const find: CliCommand = async (context, [pattern, folder = '/'], options) => {
  const text = String(pattern)
  if (text.trim() === '' || text.startsWith('/')) {
    throw usageError(
      'find needs a pattern for names first, and then the folder',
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
      // A search doesn't add up the sizes of folders.
      const prefix = options.long ? `${longPrefix(entry, entry.kind === 'file')}  ` : ''
      if (context.json) context.value(entryJson(entry))
      else context.line(`${prefix}${label({ ...entry, name: entry.path })}`)
    }
    if (context.out.closed) return
  }
  if (found === 0 && !context.json) context.note('nothing found')
}
