/** Asks the system which storage a folder is on. */
import { statfsSync } from 'node:fs'
import { allMountPoints } from '../../localfs/index.js'
import type { DiskLayout } from '../engine/index.js'
import { xattr } from './file-access.js'

/** Types as in statfs(2) of Linux. */
const FUSE = 0x65735546
const ZFS = 0x2fc12fc1
const BTRFS = 0x9123683e
const TMPFS = 0x01021994
/** Their sizes follow snapshots, other datasets or a setting, and their files never vanish with a disk. */
const ELASTIC_TYPES = [ZFS, BTRFS, TMPFS]

/** Returns an empty layout if `statfs` fails, so that a failing disk counts as a changed one. */
export function readLayout(folder: string): DiskLayout {
  try {
    const stats = statfsSync(folder, { bigint: true })
    const blocks = Number(stats.blocks)
    // macOS numbers its types in the order in which their drivers were loaded.
    if (process.platform !== 'linux') return { type: 0, blocks, branches: [] }
    // A 32-bit system extends the sign.
    const type = Number(BigInt.asUintN(32, stats.type))
    return {
      type,
      blocks: ELASTIC_TYPES.includes(type) ? 0 : blocks,
      branches: type === FUSE ? branchesOf(folder) : [],
    }
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === undefined) throw error
    return { type: 0, blocks: 0, branches: [] }
  }
}

/**
 * Lists the branches of a mergerfs pool that have the folder; see "file / directory xattrs" in mergerfs(1). Each comes with
 * its mount point, because mergerfs may create the folder again in the empty place of an unmounted disk.
 */
function branchesOf(folder: string): string[] {
  // The library follows no symlink, and the folder of a pair may be one.
  const paths = xattr().getAttributeSync(`${folder}/.`, 'user.mergerfs.allpaths')
  if (paths === null) return []
  const points = allMountPoints().sort((a, b) => b.length - a.length)
  const pointOf = (path: string) => points.find((point) => `${path}/`.startsWith(`${point}/`))
  return String(paths)
    .split('\0')
    .map((path) => `${path} on ${pointOf(path) ?? '/'}`)
}
