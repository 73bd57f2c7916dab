/** A link is for the folder that was shared, and not for another one that gets its name later. Pure. */
import type { AccessToken } from '../../wire/state/types.js'
import type { ApplyContext, Getter } from '../machine/index.js'
import {
  type DirectoryId,
  keepDirectory,
  namesOfPath,
  ROOT_DIRECTORY,
  readEntry,
} from '../namespace/index.js'

/** Returns the `folderId` of a new link to this path. That folder no longer ends with its last key of S3. */
export function bindLink(context: ApplyContext, path: string): DirectoryId | undefined {
  const id = folderAt(context.view, path)
  if (id !== undefined) keepDirectory(context, id)
  return id
}

/** Whether the folder of a link was moved, removed or replaced. False again when it comes back. */
export function isDisplaced(state: Getter, { folderId, paths }: AccessToken): boolean {
  return folderId !== undefined && folderAt(state, paths[0]!) !== folderId
}

/** The folder at a path, or else the folder in which the path ends. Editors replace a file, so its own id doesn't last. */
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
