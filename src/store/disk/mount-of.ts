import { readFile, realpath } from 'node:fs/promises'
import { isWithin, type MountEntry, parseMountTable } from '../../base/index.js'

/** Returns the mount that a path is on. @throws ENOENT if the path is missing, and on systems other than Linux */
export async function mountOf(path: string): Promise<MountEntry | undefined> {
  const real = await realpath(path)
  const mounts = parseMountTable(await readFile('/proc/self/mountinfo', 'utf8'))
  return mounts.findLast(({ point }) => isWithin(real, point))
}
