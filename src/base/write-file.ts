// Avoid importing `node:fs/promises`: every command loads this module, and most never need the
// promise API.
import { promises as fs } from 'node:fs'
import { dirname } from 'node:path'
import { renamePath } from './rename.js'
import { syncFolder } from './sync-folder.js'

/**
 * Writes a file atomically and durably, even across a power loss. The content is written to a
 * temporary file with mode 0600, flushed to disk, and then renamed into place.
 *
 * @param aside the path of the temporary file, which must be on the same file system
 */
export async function writeFileDurably(
  path: string,
  content: string | Uint8Array | AsyncIterable<Uint8Array>,
  aside = `${path}.${process.pid}.new`,
): Promise<void> {
  const file = await fs.open(aside, 'w', 0o600)
  try {
    await fs.writeFile(file, content)
    await file.sync()
  } catch (error) {
    await fs.rm(aside, { force: true }).catch(() => {})
    throw error
  } finally {
    await file.close()
  }
  await renamePath(aside, path)
  await syncFolder(dirname(path))
}
