/** Parses and formats the folders that users, tokens and devices have access to. */

import { DpsError, type Folders } from '../../base/index.js'
import type { ApiClient } from '../../client/index.js'
import { shown } from '../output/format.js'

/** The feature level that introduced read-only folders and per-user S3 keys. */
const FOLDER_RIGHTS_LEVEL = 2
/** The feature level that introduced display names. */
export const DISPLAY_NAME_LEVEL = 3
/** The feature level from which an admin can let a user link to read-only folders. */
export const ALLOW_LINKS_LEVEL = 4
/** The feature level that introduced permissions which hide the past of their folders. */
export const HIDDEN_PAST_LEVEL = 4

/**
 * Removes trailing slashes from a path, so that `/photos/` becomes `/photos`. The root stays `/`.
 */
export function withoutTrailingSlash(path: string): string {
  return path.length > 1 ? path.replace(/\/+$/, '') || '/' : path
}

/** Formats folders for a table, for example `/kid, /photos (read-only)`. */
export function foldersText({
  paths,
  readOnlyPaths = [],
  suspendedPaths = [],
}: Folders & { suspendedPaths?: readonly string[] }): string {
  if (suspendedPaths.length > 0) {
    const lost = suspendedPaths.map((path) => `${shown(path)} (replaced, no access)`)
    return [...(paths.length > 0 ? [foldersText({ paths, readOnlyPaths })] : []), ...lost].join(
      ', ',
    )
  }
  if (paths.length === 0) return 'no folders'
  if (paths.includes('/') && readOnlyPaths.length === 0) return 'everything'
  return [...new Set([...paths, ...readOnlyPaths])]
    .map((path) => {
      const name = path === '/' ? 'everything' : shown(path)
      return readOnlyPaths.includes(path) ? `${name} (read-only)` : name
    })
    .join(', ')
}

/**
 * Checks that the node supports an option. An older node would ignore it, and might grant too much
 * access.
 *
 * @throws FAILED_PRECONDITION if the node is too old
 */
export async function checkNodeSupports(
  option: string,
  client: Pick<ApiClient, 'node'>,
  { level = FOLDER_RIGHTS_LEVEL, ...options }: { signal: AbortSignal; level?: number },
): Promise<void> {
  const { programLevel } = await client.node.id({}, options)
  if (programLevel >= level) return
  const message = `the node runs an older dps-node, which doesn't support ${option}`
  throw new DpsError('FAILED_PRECONDITION', message, {
    hint: 'nothing was changed; update the node and restart it',
  })
}
