/**
 * Tells a directory from a copy of it. The file `stamp` contains its own inode number and time of creation, which a copy
 * doesn't keep. Each renewal makes a new file, so an older stamp doesn't fit either if it is written back in place.
 * Disk images and snapshots of file systems keep both values, and are not noticed.
 *
 * Some file systems assign new inode numbers at each mount. There, `stamp.ctime` also records when the inode of the stamp
 * last changed, which no copy can set. If that doesn't fit either, a copy can't be told from a new mount.
 */
import { readFile, stat, statfs, utimes, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { renamePath } from '../../base/index.js'

const STAMP_FILE = 'stamp'
const CTIME_FILE = 'stamp.ctime'
/** More than the two seconds to which FAT rounds its times. */
const BACKDATE_MS = 4_000

/** The `f_type` of the Linux file systems whose inode numbers may not survive a mount. See statfs(2). */
const RENUMBERING_TYPES = Object.values({
  fuse: 0x65735546,
  fat: 0x4d44,
  exfat: 0x2011bab0,
  cifs: 0xff534d42,
  smb2: 0xfe534d42,
  v9fs: 0x01021997,
  vboxsf: 0x786f4256,
})

/** `unknown`: the stamp doesn't fit, but the file system may only have renumbered its inodes. */
export type DirectoryOrigin = 'original' | 'copy' | 'unknown'

/** A directory counts as the original if it has no stamp, or a power cut has emptied it. */
export async function originOfDirectory(directory: string): Promise<DirectoryOrigin> {
  if (await fitsInode(join(directory, STAMP_FILE))) return 'original'
  // Other systems don't tell which file system it is.
  if (process.platform !== 'linux') return 'unknown'
  if (!(await mayRenumber(directory))) return 'copy'
  return (await fitsCtime(directory).catch(() => false)) ? 'original' : 'unknown'
}

/** Needs no `fsync`, because the former stamp fits its own file too. */
export async function renewStamp(directory: string): Promise<void> {
  const path = join(directory, STAMP_FILE)
  const next = `${path}.new`
  await writeFile(next, '', { mode: 0o600 })
  const [inode, created] = await identityOf(next)
  await writeFile(next, inode + created)
  await renamePath(next, path)
  const [inodeNow, createdNow] = await identityOf(path)
  // Some systems report the last change as the creation, and Windows passes on that of the replaced file.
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
 * exFAT and sshfs report the mtime as the ctime, and a copy keeps that. The stamp is backdated so that the two times
 * differ wherever the ctime is real.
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
