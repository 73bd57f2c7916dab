import { chmod, stat } from 'node:fs/promises'

/**
 * Restricts a folder to its owner if it is accessible to all users, as it often is after `mkdir` or
 * a copy. The folder's permissions are the only protection for LevelDB's files. A folder that is
 * shared only with a group is left unchanged.
 *
 * Errors are ignored, because the folder may belong to root, or its file system may be read-only or
 * not support permissions.
 */
export async function makePrivate(folder: string): Promise<void> {
  try {
    const { mode } = await stat(folder)
    if ((mode & 0o007) !== 0) await chmod(folder, mode & 0o7700)
  } catch {}
}
