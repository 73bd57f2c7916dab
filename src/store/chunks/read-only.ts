/** Helpers for opening a disk that can't or must not be written to. */
import { constants } from 'node:fs'
import { access, mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { DpsError } from '../../base/index.js'
import { linkedCopy } from '../../leveldb/index.js'
import { Volume } from './volume.js'

/** The UNAVAILABLE error for an attempt to modify a disk whose file system is read-only. */
export class ReadOnlyError extends DpsError {
  constructor(path: string) {
    super(
      'UNAVAILABLE',
      `the disk holding ${path} is read-only, so nothing can be stored or deleted there`,
      {
        hint: 'check the disk, then remount it read-write',
      },
    )
  }
}

/** Checks whether a path is on a read-only file system. */
export function isReadOnly(path: string): Promise<boolean> {
  return access(path, constants.W_OK).then(
    () => false,
    (error: NodeJS.ErrnoException) => error.code === 'EROFS',
  )
}

/** Copies the databases of a disk to a new folder, linking their tables instead of copying them. */
export async function linkDisk(path: string, copy: string): Promise<void> {
  const [from, to] = [join(path, 'chunks'), join(copy, 'chunks')]
  await mkdir(to, { recursive: true, mode: 0o700 })
  for (const first of await Volume.list(from)) {
    await linkedCopy(Volume.pathOf(from, first), Volume.pathOf(to, first))
  }
  // Ignore errors, because a missing index is rebuilt from the chunk log.
  await linkedCopy(join(path, 'index'), join(copy, 'index')).catch(() => {})
}
