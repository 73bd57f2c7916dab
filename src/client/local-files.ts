/**
 * Reads local files for uploads, and writes them for downloads. It is imported dynamically because
 * its dependencies slow down command startup.
 */
import { open, realpath, stat, writeFile } from 'node:fs/promises'
import { basename, resolve } from 'node:path'
import type { Readable } from 'node:stream'
import { fileURLToPath } from 'node:url'
import { DpsError, toDpsError } from '../base/index.js'
import { readConsistently, saveFile, statOf } from '../localfs/index.js'

/**
 * Opens a local file or folder as an upload source, following symlinks.
 *
 * @throws NOT_FOUND or PERMISSION_DENIED if it can't be accessed, INVALID_ARGUMENT for a pipe or a
 *   device
 */
export async function openLocal(given: string | URL) {
  try {
    const path = given instanceof URL ? fileURLToPath(given) : given
    const stats = await stat(path, { bigint: true })
    const name = basename(resolve(path))
    if (stats.isDirectory())
      return {
        name,
        folder: { path: await realpath(path), dev: `${stats.dev}`, ino: `${stats.ino}` },
      }
    if (!stats.isFile())
      throw new DpsError('INVALID_ARGUMENT', `${path} is not a regular file or a folder`)
    // Windows has no permission bits.
    const mode = process.platform !== 'win32' && { mode: Number(stats.mode) & 0o777 }
    return {
      bytes: readConsistently(path),
      sizeBytes: Number(stats.size),
      name,
      attributes: { ...mode, mtimeNs: stats.mtimeNs },
    }
  } catch (error) {
    throw toDpsError(error)
  }
}

/**
 * Saves a download to a local file atomically. An existing file is replaced only if `force` is set.
 *
 * @param download starts the download; it is called only after the file has been created
 */
export async function saveStream(
  given: string,
  force: boolean,
  download: () => Promise<Readable>,
): Promise<void> {
  const path = resolve(given)
  await saveFile(path, { force }, async (temporary) => {
    const former = statOf(path)
    if (!force && former !== undefined) {
      const hint = 'overwrite it with the option `force`'
      throw new DpsError('ALREADY_EXISTS', `${path} already exists`, { hint })
    }
    // Keep the permissions of the file being replaced, so that a private file stays private.
    const file = await open(
      temporary,
      'wx',
      former?.isFile() ? (former.mode & 0o777) | 0o600 : 0o666,
    )
    try {
      await writeFile(file, await download())
    } finally {
      await file.close()
    }
  })
}
