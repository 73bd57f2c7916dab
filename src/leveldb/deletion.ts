/**
 * Deletes databases crash-safely. A database is renamed first, so that a crash never leaves a
 * partly deleted database under its original name, where it would look corrupt.
 */
import { readdir, rename, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { syncFolder } from '../base/index.js'

/** Suffix that is appended to the folder name of a database while it is being deleted. */
export const DELETED = '.deleted'

/**
 * Deletes a closed database, if it exists. Call {@link sweepDeletedLevels} at the next startup to
 * finish an interrupted deletion.
 */
export async function deleteLevel(path: string): Promise<void> {
  const renamed = `${path}${DELETED}`
  // The rename can fail on a full disk. Delete the database anyway, because the disk needs the
  // space.
  await rename(path, renamed)
    .then(() => syncFolder(dirname(path)))
    .catch(() => {})
  for (const each of [renamed, path]) await rm(each, { recursive: true, force: true })
}

/** Finishes any interrupted database deletions in a folder. */
export async function sweepDeletedLevels(folder: string): Promise<void> {
  for (const name of await readdir(folder)) {
    if (name.endsWith(DELETED)) await rm(join(folder, name), { recursive: true, force: true })
  }
}
