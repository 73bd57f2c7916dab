/** Deletes databases so that a crash never leaves a part of one under its name, where it would look damaged. */
import { readdir, rename, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { syncFolder } from '../base/index.js'

/** The suffix of a database that is being deleted. */
export const DELETED = '.deleted'

/** Deletes a closed database, if it exists. Call {@link sweepDeletedLevels} at the next start. */
export async function deleteLevel(path: string): Promise<void> {
  const renamed = `${path}${DELETED}`
  // A full disk may refuse the rename, and must still get its space back.
  await rename(path, renamed)
    .then(() => syncFolder(dirname(path)))
    .catch(() => {})
  for (const each of [renamed, path]) await rm(each, { recursive: true, force: true })
}

/** Completes the deletions in a folder that were interrupted. */
export async function sweepDeletedLevels(folder: string): Promise<void> {
  for (const name of await readdir(folder)) {
    if (name.endsWith(DELETED)) await rm(join(folder, name), { recursive: true, force: true })
  }
}
