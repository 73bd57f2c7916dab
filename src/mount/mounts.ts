/** The mounts of this machine. */
import { execFile } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { DpsError, parseMountTable } from '../base/index.js'

export interface MountedFolder {
  folder: string
  /** The path of the cluster. */
  path: string
  isReadOnly: boolean
}

/** The beginning of the first column of `df`. The path of the cluster follows. */
export const SOURCE_PREFIX = 'dps:'

/** Lists the clusters that are mounted. @param table in the format of `/proc/self/mountinfo`, see proc(5) */
export function listMounts(table = readFileSync('/proc/self/mountinfo', 'utf8')): MountedFolder[] {
  return parseMountTable(table)
    .filter(({ type }) => type === 'fuse.dps')
    .map(({ point, source, isReadOnly }) => ({
      folder: point,
      path: source.slice(SOURCE_PREFIX.length),
      isReadOnly,
    }))
}

export interface UnmountOptions {
  /** Also while files are open. They stay usable until they are closed. */
  isLazy?: boolean
}

/** @throws FAILED_PRECONDITION while programs use the folder, INTERNAL for any other failure */
export async function unmount(
  folder: string,
  { isLazy = false }: UnmountOptions = {},
): Promise<void> {
  const [command, ...args] =
    process.getuid?.() === 0
      ? ['umount', ...(isLazy ? ['-l'] : []), folder]
      : ['fusermount3', isLazy ? '-uz' : '-u', '--', folder]
  const failure = await new Promise<string | undefined>((resolve) => {
    execFile(command!, args, (error, _, stderr) => {
      resolve(error === null ? undefined : stderr.trim() || error.message)
    })
  })
  if (failure === undefined) return
  if (/busy/i.test(failure)) {
    throw new DpsError('FAILED_PRECONDITION', `${folder} is in use by a program`, {
      hint: 'end it, or unmount when it ends: --lazy',
    })
  }
  throw new DpsError('INTERNAL', `unmounting ${folder} failed: ${failure}`)
}
