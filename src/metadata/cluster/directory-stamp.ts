/**
 * Tells a directory from a copy of it. The file `stamp` contains its own inode number and time of creation, which a copy
 * doesn't keep. Each renewal makes a new file, so an older stamp doesn't fit either if it is written back in place.
 * Disk images and snapshots of file systems keep both values, and are not noticed.
 */
import { readFile, rename, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'

const STAMP_FILE = 'stamp'

/** False also if it has no stamp, or a power cut has emptied it. */
export async function isCopiedDirectory(directory: string): Promise<boolean> {
  const path = join(directory, STAMP_FILE)
  try {
    return !(await identityOf(path)).join('').startsWith(await readFile(path, 'utf8'))
  } catch (error) {
    return (error as NodeJS.ErrnoException).code !== 'ENOENT'
  }
}

/** Needs no `fsync`, because the former stamp fits its own file too. */
export async function renewStamp(directory: string): Promise<void> {
  const path = join(directory, STAMP_FILE)
  const next = `${path}.new`
  await writeFile(next, '', { mode: 0o600 })
  const [inode, created] = await identityOf(next)
  await writeFile(next, inode + created)
  await rename(next, path)
  const [inodeNow, createdNow] = await identityOf(path)
  // Some systems report the last change as the creation, and Windows passes on that of the replaced file.
  if (inodeNow !== inode || createdNow !== created) await writeFile(path, inodeNow)
}

async function identityOf(path: string): Promise<[inode: string, created: string]> {
  const { ino, birthtimeNs } = await stat(path, { bigint: true })
  return [`inode ${ino}\n`, `created ${birthtimeNs}\n`]
}
