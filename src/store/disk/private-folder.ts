import { chmod, stat } from 'node:fs/promises'

/**
 * Closes a folder that is open to all users, as `mkdir` or a copy leaves it. Only the folder protects the files of
 * LevelDB. A folder that is shared only with a group stays as it is.
 *
 * It never fails: the folder may belong to root, or its file system may be read-only or have no permissions.
 */
export async function makePrivate(folder: string): Promise<void> {
  try {
    const { mode } = await stat(folder)
    if ((mode & 0o007) !== 0) await chmod(folder, mode & 0o7700)
  } catch {}
}
