/** Opens a disk that can't be written, or must not be. */
import { constants } from 'node:fs'
import { access, mkdir, symlink } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { DpsError } from '../../base/index.js'
import { linkedCopy } from '../../leveldb/index.js'
import { Volume } from './volume.js'

export class ReadOnlyError extends DpsError {
  constructor(path: string) {
    super('UNAVAILABLE', `the disk of ${path} is read-only: nothing is stored or freed there`, {
      hint: 'check the disk, and mount it for writing again',
    })
  }
}

/** Whether the file system of a path refuses all writes. */
export function isReadOnly(path: string): Promise<boolean> {
  return access(path, constants.W_OK).then(
    () => false,
    (error: NodeJS.ErrnoException) => error.code === 'EROFS',
  )
}

/**
 * Copies the databases of a disk to a new folder, with links in place of their tables.
 *
 * @param options.linksVolumes links the earlier volumes whole. That is faster, but doesn't protect them from writes
 */
export async function linkDisk(
  path: string,
  copy: string,
  { linksVolumes = false } = {},
): Promise<void> {
  const [from, to] = [resolve(path, 'chunks'), join(copy, 'chunks')]
  await mkdir(to, { recursive: true, mode: 0o700 })
  const volumes = await Volume.list(from)
  for (const first of volumes) {
    const paths = [Volume.pathOf(from, first), Volume.pathOf(to, first)] as const
    if (linksVolumes && first !== volumes.at(-1)) await symlink(...paths, 'junction')
    else await linkedCopy(...paths)
  }
  // A missing index is built again from the chunks.
  await linkedCopy(join(path, 'index'), join(copy, 'index')).catch(() => {})
}
