/** The folders of users, tokens and devices, as commands take and show them. */

import { DpsError, type Folders } from '../../base/index.js'
import type { ApiClient } from '../../client/index.js'
import { shown } from '../output/format.js'

/** The feature level that added read-only folders and the S3 keys of users. */
const FOLDER_RIGHTS_LEVEL = 2

/** Removes trailing slashes: `/photos/` means `/photos`. */
export function plain(path: string): string {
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
 * Checks that the node supports an option that restricts rights. An older node would ignore it, and grant too much.
 *
 * @throws FAILED_PRECONDITION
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
