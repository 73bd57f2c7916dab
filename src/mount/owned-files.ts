/** Creates files that belong to the owner of their folder, even if root creates them. */
import { fchownSync, lchownSync, mkdirSync, openSync, rmSync, statSync } from 'node:fs'
import { dirname } from 'node:path'

/**
 * Creates an empty private file in place of any existing one, and returns a descriptor for
 * appending. It never follows a symlink at `path`, which root can't trust in a user's folder.
 */
export function replaceOwnedFile(path: string): number {
  rmSync(path, { force: true })
  return createOwnedFile(path)
}

/**
 * Like {@link replaceOwnedFile}, but keeps an existing file.
 * @throws EEXIST if there is one
 */
export function createOwnedFile(path: string): number {
  const fd = openSync(path, 'ax', 0o600)
  giveToOwner(path, (uid, gid) => fchownSync(fd, uid, gid))
  return fd
}

/** Creates a folder if it is missing. Root also hands over a folder that it created earlier. */
export function ensureOwnedFolder(path: string): void {
  mkdirSync(path, { recursive: true })
  giveToOwner(path, (uid, gid) => lchownSync(path, uid, gid))
}

function giveToOwner(path: string, chown: (uid: number, gid: number) => void): void {
  if (process.getuid?.() !== 0) return
  try {
    const { uid, gid } = statSync(dirname(path))
    if (uid !== 0) chown(uid, gid)
  } catch {
    // Some file systems have no owners, and the mount works without this.
  }
}
