/** Parses and formats the folders that users, tokens and devices have access to. */

import { DpsError, type Folders } from '../../base/index.js'
import type { ApiClient } from '../../client/index.js'
import { shown } from '../output/format.js'

/** The feature level that introduced read-only folders and per-user S3 keys. */
const FOLDER_RIGHTS_LEVEL = 2

/**
 * Removes trailing slashes from a path, so that `/photos/` becomes `/photos`. The root stays `/`.
 */
export function withoutTrailingSlash(path: string): string {
  return path.length > 1 ? path.replace(/\/+$/, '') || '/' : path
}

/** Formats folders for a table, for example `/kid, /photos (read-only)`. */
export function foldersText({ paths, readOnlyPaths = [] }: Folders): string {
  if (paths.includes('/') && readOnlyPaths.length === 0) return 'everything'
  return [...new Set([...paths, ...readOnlyPaths])]
    .map((path) => {
      const name = path === '/' ? 'everything' : shown(path)
      return readOnlyPaths.includes(path) ? `${name} (read-only)` : name
    })
    .join(', ')
}

/**
 * Checks that the node supports an option that restricts access. An older node would ignore the
 * option and grant too much access.
 *
 * @throws FAILED_PRECONDITION if the node is too old
 */
export async function checkNodeSupports(
  option: string,
  client: Pick<ApiClient, 'node'>,
  options: { signal: AbortSignal },
): Promise<void> {
  const { programLevel } = await client.node.id({}, options)
  if (programLevel >= FOLDER_RIGHTS_LEVEL) return
  const message = `the node runs an older dps-node, which doesn't support ${option}`
  throw new DpsError('FAILED_PRECONDITION', message, {
    hint: 'nothing was changed; update the node and restart it',
  })
}
