/** Opens a database without changing its files. */
import { access, mkdir, readdir, symlink } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { copyReadable } from './file-reader.js'
import { TABLE_NAME } from './manifest.js'

const NO_SYMLINKS = ['EPERM', 'ENOENT', 'ENOSYS', 'ENOTSUP']

/**
 * Makes a copy that can be opened and changed while the original stays as it is. LevelDB never changes a table,
 * so the copy has links to the tables. The other files are small, and are copied.
 *
 * @param from a database that no process has open
 */
export async function linkedCopy(from: string, to: string): Promise<void> {
  await mkdir(to, { recursive: true })
  for (const entry of await readdir(from, { withFileTypes: true })) {
    const { name } = entry
    if (entry.isDirectory() || /^LO(CK|G|G\.old)$|\.unchecked$/.test(name)) continue
    const source = resolve(from, name)
    const copy = join(to, name)
    if (TABLE_NAME.test(name) && (await tryToLink(source, copy))) continue
    await copyReadable(source, copy)
  }
}

/** Windows requires a privilege for symlinks, Wine 8 only pretends to make them, and exFAT has none. */
async function tryToLink(source: string, link: string): Promise<boolean> {
  try {
    await symlink(source, link)
    await access(link)
    return true
  } catch (error) {
    if (NO_SYMLINKS.includes((error as NodeJS.ErrnoException).code ?? '')) return false
    throw error
  }
}
