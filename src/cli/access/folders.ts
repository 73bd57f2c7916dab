/** Parses and formats the folders that users, tokens and devices have access to. */

import type { Folders } from '../../base/index.js'
import { shown } from '../output/format.js'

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
