/** Lists and unmounts the mounts on this machine. */
import { execFile } from 'node:child_process'
import { readFileSync, readlinkSync, realpathSync } from 'node:fs'
import { basename, dirname, isAbsolute, join } from 'node:path'
import { DpsError, delay, parseMountTable } from '../base/index.js'

/** A mount that raises inotify events is briefly in use by its own helper. */
const BUSY_RETRIES = 10
const BUSY_RETRY_MS = 100
/** Maximum number of symlinks that Linux follows in a path. */
const SYMLINKS_MAX = 40

export interface MountedFolder {
  folder: string
  /** The cluster path that is mounted. */
  path: string
  isReadOnly: boolean
}

/**
 * Prefix of a mount's source name, which `df` shows in its first column. The mounted cluster path
 * follows it.
 */
export const SOURCE_PREFIX = 'dps:'

/**
 * Lists the cluster folders that are mounted on this machine.
 * @param table a mount table in the format of `/proc/self/mountinfo`; see proc(5)
 */
export function listMounts(table = readFileSync('/proc/self/mountinfo', 'utf8')): MountedFolder[] {
  return parseMountTable(table)
    .filter(({ type }) => type === 'fuse.dps')
    .map(({ point, source, isReadOnly }) => ({
      folder: point,
      path: source.slice(SOURCE_PREFIX.length),
      isReadOnly,
    }))
}

/**
 * Resolves the symlinks in the absolute path of a mount point, as far as it exists. Unlike
 * `realpath`, it sends no request to a mount at that path, which may hang or be dead.
 */
export function mountPointOf(folder: string): string {
  let path = folder
  try {
    for (let i = 0; i < SYMLINKS_MAX; i++) {
      path = join(realpathSync.native(dirname(path)), basename(path))
      const target = readlinkSync(path)
      path = isAbsolute(target) ? target : `${dirname(path)}/${target}`
    }
  } catch {
    // The path is not a symlink, or doesn't exist.
  }
  return path
}

export interface UnmountOptions {
  /** Unmounts even if files are open. They remain usable until they are closed. */
  isLazy?: boolean
}

/**
 * Unmounts a folder, given without symlinks, using `umount` as root and `fusermount3` otherwise.
 * @throws FAILED_PRECONDITION if a program is using the folder
 * @throws INTERNAL for any other failure
 */
export async function unmount(
  folder: string,
  { isLazy = false }: UnmountOptions = {},
): Promise<void> {
  // Without `-c`, `umount` first queries the mount, which waits if the drive is unreachable.
  const [command, ...args] =
    process.getuid?.() === 0
      ? ['umount', '-c', ...(isLazy ? ['-l'] : []), folder]
      : ['fusermount3', isLazy ? '-uz' : '-u', '--', folder]
  const attempt = () =>
    new Promise<string | undefined>((resolve) => {
      execFile(command!, args, (error, _, stderr) => {
        resolve(error === null ? undefined : stderr.trim() || error.message)
      })
    })
  let failure = await attempt()
  for (let i = 0; i < BUSY_RETRIES && /busy/i.test(failure ?? ''); i++) {
    await delay(BUSY_RETRY_MS)
    failure = await attempt()
  }
  if (failure === undefined) return
  if (/busy/i.test(failure)) {
    throw new DpsError('FAILED_PRECONDITION', `${folder} is in use by a program`, {
      hint: 'close the program, or unmount once it exits: --lazy',
    })
  }
  throw new DpsError('INTERNAL', `unmounting ${folder} failed: ${failure}`)
}
