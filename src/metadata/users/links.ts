/**
 * Binds a share link to the folder that was shared, so that the link doesn't expose a different
 * folder that later takes the same path. This module is pure.
 */
import type { AccessToken } from '../../wire/state/types.js'
import {
  type DirectoryId,
  keepDirectory,
  namesOfPath,
  ROOT_DIRECTORY,
  readEntry,
} from '../namespace/index.js'
import type { ApplyContext, Getter } from '../state-machine/index.js'

/**
 * Returns the `folderId` for a new link to this path. It also makes that folder explicit, so that
 * it is not removed along with its last S3 key.
 */
export function bindLink(context: ApplyContext, path: string): DirectoryId | undefined {
  const id = folderAt(context.view, path)
  if (id !== undefined) keepDirectory(context, id)
  return id
}

/**
 * Checks whether a link's folder is not at the link's path, because it was removed or replaced, or
 * because it was moved while the link was unbound (see `grants.ts`).
 */
export function isDisplaced(state: Getter, { folderId, paths }: AccessToken): boolean {
  if (folderId === undefined) return false
  return paths.length === 0 || folderAt(state, paths[0]!) !== folderId
}

/**
 * Returns the id of the folder at a path or, if the path is not a folder, of its parent. A file's
 * own id would not be stable enough, because editors save by replacing the file.
 */
function folderAt(state: Getter, path: string): DirectoryId | undefined {
  const names = namesOfPath(path)
  let id = ROOT_DIRECTORY
  for (const [at, name] of names.entries()) {
    const entry = readEntry(state, id, name)
    if (entry?.kind !== 'directory') return at === names.length - 1 ? id : undefined
    id = entry.directoryId
  }
  return id
}
