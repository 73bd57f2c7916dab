/** Checks that a download fits on its disk before anything is written. */
import { lstat, readdir } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { DpsError, fileSystemSpace } from '../../base/index.js'
import { localPath, nameOfBytes } from '../../content/index.js'
import { statOf } from '../../localfs/index.js'
import { humanBytes } from '../output/format.js'
import { partsOf } from './parts.js'

/**
 * Checks that there is space for a download at `path`. What earlier attempts have left, and an
 * existing folder that is being updated, count as already downloaded. The check passes if the file
 * system reports no size.
 *
 * @throws RESOURCE_EXHAUSTED if the download can't fit
 */
export async function requireSpace(path: string, sizeBytes: number): Promise<void> {
  const isUpdate = statOf(path)?.isDirectory() === true
  // An existing folder may be a mount point.
  const folder = isUpdate ? path : dirname(path)
  const { freeBytes = Infinity } = (await fileSystemSpace(folder).catch(() => {})) ?? {}
  if (sizeBytes <= freeBytes) return
  let neededBytes = sizeBytes
  for (const each of [...(await partsOf(path)), ...(isUpdate ? [path] : [])])
    neededBytes -= await bytesBelow(each)
  if (neededBytes <= freeBytes) return
  throw new DpsError(
    'RESOURCE_EXHAUSTED',
    `not enough free space in ${folder}: the download needs ${humanBytes(neededBytes)}, but only ${humanBytes(freeBytes)} is free`,
    { hint: 'free up space, or save it elsewhere with: -o OUT', exitCode: 1 },
  )
}

/** Returns the total size of the files at or below a path, without following symlinks. */
async function bytesBelow(path: string): Promise<number> {
  const stats = await lstat(localPath(path)).catch(() => undefined)
  if (!stats?.isDirectory()) return stats?.size ?? 0
  let bytes = 0
  for (const name of await readdir(localPath(path), { encoding: 'buffer' }).catch(() => []))
    bytes += await bytesBelow(join(path, nameOfBytes(name)))
  return bytes
}

/** Checks whether a write has failed because the disk is full or a quota is used up. */
export function isDiskFull(error: unknown): boolean {
  const { code, cause } = (error ?? {}) as NodeJS.ErrnoException
  return code === 'ENOSPC' || code === 'EDQUOT' || (cause !== undefined && isDiskFull(cause))
}
