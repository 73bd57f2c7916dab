/** Asks the system which storage a folder is on. */
import { type BigIntStatsFs, realpathSync, statfsSync } from 'node:fs'
import { statfs } from 'node:fs/promises'
import { dirname, relative, resolve } from 'node:path'
import { isWithin } from '../base/index.js'
import type { DiskLayout } from './layout.js'
import { allMountPoints, allMounts } from './mount-points.js'
import { xattr } from './xattr.js'

/** Types as in statfs(2) of Linux. */
const FUSE = 0x65735546
const OVERLAY = 0x794c7630
const ZFS = 0x2fc12fc1
const BTRFS = 0x9123683e
const TMPFS = 0x01021994
const NFS = 0x6969
const CIFS = 0xff534d42
const SMB2 = 0xfe534d42
const V9FS = 0x01021997
const AUFS = 0x61756673
/** They may be pools, or shares of one. */
const COMPOSITE_TYPES = [FUSE, NFS, CIFS, SMB2, V9FS, AUFS]
/** Their sizes follow snapshots, other datasets or a setting, and their files never vanish with a disk. */
const ELASTIC_TYPES = [ZFS, BTRFS, TMPFS]

/** See "file / directory xattrs" in mergerfs(1). */
const BRANCH_PATHS = 'user.mergerfs.allpaths'

/** Returns an empty layout if `statfs` fails, so that a failing disk counts as a changed one. */
export async function readLayout(folder: string): Promise<DiskLayout> {
  try {
    const stats = await statfs(folder, { bigint: true })
    return layoutOf(folder, stats, typeOf(stats) === FUSE ? await branchPathsOf(folder) : [])
  } catch (error) {
    return layoutAfter(error)
  }
}

/** The same as {@link readLayout}, but blocks the thread while the file system stalls. */
export function readLayoutSync(folder: string): DiskLayout {
  try {
    const stats = statfsSync(folder, { bigint: true })
    return layoutOf(folder, stats, typeOf(stats) === FUSE ? branchPathsOfSync(folder) : [])
  } catch (error) {
    return layoutAfter(error)
  }
}

function layoutOf(folder: string, stats: BigIntStatsFs, branchPaths: string[]): DiskLayout {
  const type = typeOf(stats)
  return {
    type,
    blocks: ELASTIC_TYPES.includes(type) ? 0 : Number(stats.blocks),
    branches: withMounts(type === OVERLAY ? layersOf(folder) : branchPaths),
  }
}

function layoutAfter(error: unknown): DiskLayout {
  if ((error as NodeJS.ErrnoException).code === undefined) throw error
  return { type: 0, blocks: 0, branches: [] }
}

function typeOf({ type }: BigIntStatsFs): number {
  // macOS numbers its types in the order in which their drivers were loaded. A 32-bit system extends the sign.
  return process.platform === 'linux' ? Number(BigInt.asUintN(32, type)) : 0
}

/** Lists the folder's paths in the branches of a mergerfs pool that have it. Empty on other file systems. Not for Windows. */
export async function branchPathsOf(folder: string): Promise<string[]> {
  // The library follows no symlink, and the folder may be one.
  return splitPaths(await xattr().getAttribute(`${folder}/.`, BRANCH_PATHS))
}

function branchPathsOfSync(folder: string): string[] {
  return splitPaths(xattr().getAttributeSync(`${folder}/.`, BRANCH_PATHS))
}

function splitPaths(paths: Buffer | null): string[] {
  return paths === null ? [] : String(paths).split('\0')
}

/**
 * Lists the folder's paths in the lower layers of an overlayfs. The mount table doesn't tell what a relative layer refers to,
 * so it is assumed to be beside the mount point.
 */
function layersOf(folder: string): string[] {
  const real = realpathSync(folder)
  const mount = allMounts().findLast(({ point }) => isWithin(real, point))
  if (mount === undefined) return []
  return mount.superOptions
    .flatMap((option) => /^lowerdir\+?=(.*)/s.exec(option)?.[1]?.split(':') ?? [])
    .map((layer) => resolve(dirname(mount.point), layer, relative(mount.point, real)))
}

/**
 * Describes each path by the mount point that it is on, and adds the mount points below it. The path alone is no proof of
 * a disk, because it may also exist in the empty place of an unmounted one.
 */
function withMounts(paths: readonly string[]): string[] {
  if (paths.length === 0) return []
  const points = [...new Set(allMountPoints())].sort()
  return paths.flatMap((path) => [
    `${path} on ${points.findLast((point) => isWithin(path, point)) ?? '/'}`,
    ...points.filter((point) => point.startsWith(`${path}/`)),
  ])
}

/** Whether a file system can stay mounted while a part of its files is missing. Only Linux tells this. */
export function mayHaveParts({ type }: DiskLayout): boolean {
  return COMPOSITE_TYPES.includes(type)
}
