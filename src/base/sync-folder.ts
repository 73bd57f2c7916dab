// Avoid importing `node:fs/promises`: every command loads this module, and most never need the
// promise API.
import { promises as fs } from 'node:fs'

/** Error codes that mean the operating system or file system can't fsync a folder. */
const UNSUPPORTED = ['EINVAL', 'ENOTSUP', 'ENOSYS', 'EPERM', 'EACCES', 'EISDIR', 'EBADF']

/**
 * Flushes a folder's entries to disk with fsync. Does nothing where that is unsupported.
 * @throws disk errors such as EIO
 */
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
