/** Opens a database without changing its files. */
import { access, copyFile, mkdir, readdir, symlink } from 'node:fs/promises'
import { join, resolve } from 'node:path'

/**
 * Makes a copy that can be opened and changed while the original stays as it is. LevelDB never changes a table,
 * so the copy has links to the tables. Unreadable files are left out.
 *
 * @param from a database that no process has open
 */
export async function linkedCopy(from: string, to: string): Promise<void> {
  await mkdir(to, { recursive: true })
  for (const name of await readdir(from)) {
    if (/^LO(CK|G|G\.old)$|\.unchecked$/.test(name)) continue
    const source = resolve(from, name)
    const copy = join(to, name)
    const isTable = /\.(ldb|sst)$/.test(name)
    if (isTable && (await tryToLink(source, copy))) continue
    await copyFile(source, copy).catch((error: NodeJS.ErrnoException) => {
      if (error.code !== 'EIO') throw error
    })
  }
}

/** Windows requires a privilege for symlinks, and Wine 8 only pretends to make them. */
async function tryToLink(source: string, link: string): Promise<boolean> {
  try {
    await symlink(source, link)
    await access(link)
    return true
  } catch (error) {
    if (['EPERM', 'ENOENT'].includes((error as NodeJS.ErrnoException).code ?? '')) return false
    throw error
  }
}
