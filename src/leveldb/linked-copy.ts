/** Creates a cheap copy of a database, which can be opened without modifying the original files. */
import { access, mkdir, readdir, symlink } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { copyReadable } from './file-reader.js'
import { TABLE_NAME } from './manifest.js'

const NO_SYMLINKS = ['EPERM', 'ENOENT', 'ENOSYS', 'ENOTSUP']

/**
 * Creates a copy of a database that can be opened and modified without affecting the original.
 * Tables are symlinked where possible, because LevelDB never modifies them. The other files are
 * small and are copied.
 *
 * @param from the path of a database that no process has open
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

/**
 * Creates a symlink, and returns false if symlinks don't work here: Windows requires a privilege
 * for them, Wine 8 only pretends to create them, and exFAT doesn't support them.
 */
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
