/**
 * Distinguishes a directory from a copy of it. The file `stamp` contains its own inode number and
 * creation time, neither of which survives copying. Each renewal creates a new file, so an older
 * stamp doesn't match even if it is restored in place. Disk images and file system snapshots
 * preserve both values, so they go undetected.
 *
 * Some file systems assign new inode numbers on every mount. On those, `stamp.ctime` also records
 * the stamp's inode change time, which a copy can't set. If that doesn't match either, a copy is
 * indistinguishable from a remount.
 */
import { readFile, stat, statfs, utimes, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { renamePath } from '../../base/index.js'

const STAMP_FILE = 'stamp'
const CTIME_FILE = 'stamp.ctime'
/** How far the stamp's mtime is backdated. It must exceed FAT's two-second timestamp resolution. */
const BACKDATE_MS = 4_000

/**
 * The `f_type` values of Linux file systems whose inode numbers may change on a remount. See
 * statfs(2).
 */
const RENUMBERING_TYPES = Object.values({
  fuse: 0x65735546,
  fat: 0x4d44,
  exfat: 0x2011bab0,
  cifs: 0xff534d42,
  smb2: 0xfe534d42,
  v9fs: 0x01021997,
  vboxsf: 0x786f4256,
})

/**
 * Whether a directory is the original or a copy. `unknown` means that the stamp doesn't match, but
 * the file system may simply have renumbered its inodes.
 */
export type DirectoryOrigin = 'original' | 'copy' | 'unknown'

/**
 * Uses a directory's stamp to determine whether the directory is the original or a copy. It counts
 * as the original if the stamp is missing or was left empty by a power failure.
 */
export async function originOfDirectory(directory: string): Promise<DirectoryOrigin> {
  if (await fitsInode(join(directory, STAMP_FILE))) return 'original'
  // Other operating systems don't report the file system type.
  if (process.platform !== 'linux') return 'unknown'
  if (!(await mayRenumber(directory))) return 'copy'
  return (await fitsCtime(directory).catch(() => false)) ? 'original' : 'unknown'
}

/**
 * Replaces the directory's stamp with a new file. No `fsync` is needed, because the previous stamp
 * is still valid if a crash undoes the replacement.
 */
export async function renewStamp(directory: string): Promise<void> {
  const path = join(directory, STAMP_FILE)
  const next = `${path}.new`
  await writeFile(next, '', { mode: 0o600 })
  const [inode, created] = await identityOf(next)
  await writeFile(next, inode + created)
  await renamePath(next, path)
  const [inodeNow, createdNow] = await identityOf(path)
  // Some systems report the last change as the creation time, and Windows carries over the creation
  // time of the replaced file. In those cases, record only the inode number.
  if (inodeNow !== inode || createdNow !== created) await writeFile(path, inodeNow)
  if (await mayRenumber(directory)) await recordCtime(directory)
}

async function fitsInode(path: string): Promise<boolean> {
  try {
    return (await identityOf(path)).join('').startsWith(await readFile(path, 'utf8'))
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'ENOENT'
  }
}

async function identityOf(path: string): Promise<[inode: string, created: string]> {
  const { ino, birthtimeNs } = await stat(path, { bigint: true })
  return [`inode ${ino}\n`, `created ${birthtimeNs}\n`]
}

async function mayRenumber(directory: string): Promise<boolean> {
  if (process.platform !== 'linux') return false
  const stats = await statfs(directory).catch(() => undefined)
  return stats !== undefined && RENUMBERING_TYPES.includes(stats.type)
}

/**
 * Records the stamp's ctime in `stamp.ctime`. exFAT and sshfs report the mtime as the ctime, which
 * a copy preserves, so the stamp is backdated first: the two times then differ wherever the ctime
 * is real.
 */
async function recordCtime(directory: string): Promise<void> {
  const path = join(directory, STAMP_FILE)
  const earlier = new Date((await stat(path)).mtimeMs - BACKDATE_MS)
  await utimes(path, earlier, earlier).catch(() => {})
  const { ctimeNs } = await stat(path, { bigint: true })
  await writeFile(join(directory, CTIME_FILE), `${ctimeNs}\n`, { mode: 0o600 })
}

async function fitsCtime(directory: string): Promise<boolean> {
  const { ctimeNs, mtimeNs } = await stat(join(directory, STAMP_FILE), { bigint: true })
  const recorded = await readFile(join(directory, CTIME_FILE), 'utf8')
  return mtimeNs < ctimeNs && recorded === `${ctimeNs}\n`
}
