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
