import { readFile, realpath } from 'node:fs/promises'
import { isWithin, type MountEntry, parseMountTable } from '../../base/index.js'

/**
 * Returns the mount table entry of the file system that contains a path.
 *
 * @throws ENOENT if the path doesn't exist, and on systems other than Linux
 */
export async function mountOf(path: string): Promise<MountEntry | undefined> {
  const real = await realpath(path)
  const mounts = parseMountTable(await readFile('/proc/self/mountinfo', 'utf8'))
  return mounts.findLast(({ point }) => isWithin(real, point))
}

/**
 * Checks whether the file system that contains a path is read-only, without accessing its disk.
 * Always false on systems other than Linux.
 */
export async function isOnReadOnlyMount(path: string): Promise<boolean> {
  const { isReadOnly = false, superOptions = [] } = (await mountOf(path).catch(() => {})) ?? {}
  // After an error, ext4 stays mounted as `rw` since Linux 6.15, and adds `emergency_ro` instead.
  return isReadOnly || superOptions.includes('ro') || superOptions.includes('emergency_ro')
}
