// Not `node:fs/promises`: every command loads this module, and most never need that one.
import { promises as fs } from 'node:fs'

/** The codes with which systems and file systems say that they can't sync a folder. */
const UNSUPPORTED = ['EINVAL', 'ENOTSUP', 'ENOSYS', 'EPERM', 'EACCES', 'EISDIR', 'EBADF']

/** Makes the names in a folder durable, where the system can do that. @throws the error of the disk, such as EIO */
export async function syncFolder(path: string | Buffer): Promise<void> {
  const folder = await fs.open(path).catch(() => undefined)
  try {
    await folder?.sync()
  } catch (error) {
    if (!UNSUPPORTED.includes((error as NodeJS.ErrnoException).code ?? '')) throw error
  } finally {
    await folder?.close()
  }
}
