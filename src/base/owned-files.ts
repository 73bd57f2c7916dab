/**
 * Lets root use files in another user's folder. New files belong to that user, and symlinks that
 * the user may have put there are not followed.
 */
import fs from 'node:fs'
import { basename, dirname } from 'node:path'
import { DpsError } from './errors.js'

/** Checks whether this process runs as root, and the folder belongs to another user. */
export function isOthersFolder(folder: string): boolean {
  return process.geteuid?.() === 0 && fs.statSync(folder).uid !== 0
}

/**
 * Reads a text file.
 * @throws PERMISSION_DENIED if root reads it in another user's folder, and it is not a regular file
 *   that belongs to that user or to root
 */
export function readOwnedFile(path: string): string {
  if (!isOthersFolder(dirname(path))) return fs.readFileSync(path, 'utf8')
  let fd: number | undefined
  try {
    fd = fs.openSync(
      path,
      fs.constants.O_RDONLY | fs.constants.O_NOFOLLOW | fs.constants.O_NONBLOCK,
    )
    const stats = fs.fstatSync(fd)
    const isOwned = stats.uid === 0 || stats.uid === fs.statSync(dirname(path)).uid
    if (stats.isFile() && isOwned) return fs.readFileSync(fd, 'utf8')
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ELOOP') throw error
  } finally {
    if (fd !== undefined) fs.closeSync(fd)
  }
  const message = `root doesn't read ${basename(path)}, because it is not a regular file of its folder's owner`
  throw new DpsError('PERMISSION_DENIED', message)
}

/**
 * Runs `work` with another path of the same file. For root on Linux, that path stays in the same
 * folder even if its owner replaces the folder with a symlink.
 *
 * @param path an absolute path whose folders are not symlinks
 * @throws PERMISSION_DENIED for root, if one of them is a symlink
 */
export function inRealFolder<T>(path: string, work: (path: string) => T): T {
  if (process.platform !== 'linux' || process.geteuid!() !== 0) return work(path)
  const fd = fs.openSync(dirname(path), fs.constants.O_RDONLY | fs.constants.O_DIRECTORY)
  try {
    const folder = `/proc/self/fd/${fd}`
    if (fs.readlinkSync(folder) === dirname(path)) return work(`${folder}/${basename(path)}`)
    throw new DpsError('PERMISSION_DENIED', `root doesn't follow the symlink to ${dirname(path)}`, {
      hint: 'replace the symlink with a folder',
    })
  } finally {
    fs.closeSync(fd)
  }
}

/**
 * Creates an empty private file in place of any existing one, and returns a descriptor for
 * appending. It never follows a symlink at `path`. See {@link inRealFolder} for its folders.
 */
export function replaceOwnedFile(path: string): number {
  inRealFolder(path, (real) => fs.rmSync(real, { force: true }))
  return createOwnedFile(path)
}

/**
 * Like {@link replaceOwnedFile}, but keeps an existing file.
 * @throws EEXIST if there is one
 */
export function createOwnedFile(path: string): number {
  return inRealFolder(path, (real) => {
    const fd = fs.openSync(real, 'ax', 0o600)
    giveToOwner(real, (uid, gid) => fs.fchownSync(fd, uid, gid))
    return fd
  })
}

/** Creates a folder if it is missing. Root also hands over a folder that it created earlier. */
export function ensureOwnedFolder(path: string): void {
  fs.mkdirSync(path, { recursive: true })
  giveToOwner(path, (uid, gid) => fs.lchownSync(path, uid, gid))
}

function giveToOwner(path: string, chown: (uid: number, gid: number) => void): void {
  if (process.getuid?.() !== 0) return
  try {
    const { uid, gid } = fs.statSync(dirname(path))
    if (uid !== 0) chown(uid, gid)
  } catch {
    // Some file systems have no owners, and the mount works without this.
  }
}
