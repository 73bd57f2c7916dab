/** Files of this machine as sources and targets. Loaded dynamically, because its modules make commands start slower. */
import { open, realpath, stat, writeFile } from 'node:fs/promises'
import { basename, resolve } from 'node:path'
import type { Readable } from 'node:stream'
import { fileURLToPath } from 'node:url'
import { DpsError, toDpsError } from '../base/index.js'
import { readSteadily, saveFile, statOf } from '../localfs/index.js'

/** Follows a symlink. @throws NOT_FOUND, PERMISSION_DENIED, and INVALID_ARGUMENT for a pipe or a device */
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
    if (!stats.isFile()) throw new DpsError('INVALID_ARGUMENT', `${path} is no file or folder`)
    // Windows has no permission bits.
    const mode = process.platform !== 'win32' && { mode: Number(stats.mode) & 0o777 }
    return {
      bytes: readSteadily(path),
      sizeBytes: Number(stats.size),
      name,
      attributes: { ...mode, mtimeNs: stats.mtimeNs },
    }
  } catch (error) {
    throw toDpsError(error)
  }
}

/** @param download is called only if the file can be created */
export async function saveStream(
  given: string,
  force: boolean,
  download: () => Promise<Readable>,
): Promise<void> {
  const path = resolve(given)
  await saveFile(path, { force }, async (temporary) => {
    const former = statOf(path)
    if (!force && former !== undefined) {
      const hint = 'replace it with the option `force`'
      throw new DpsError('ALREADY_EXISTS', `${path} exists`, { hint })
    }
    // A private file stays private.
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
