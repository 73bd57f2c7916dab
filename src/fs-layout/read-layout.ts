/** Queries the operating system for the storage that a folder is on. */
import { type BigIntStatsFs, realpathSync, statfsSync } from 'node:fs'
import { statfs } from 'node:fs/promises'
import { dirname, relative, resolve } from 'node:path'
import { isWithin } from '../base/index.js'
import type { DiskLayout } from './layout.js'
import { allMountPoints, allMounts } from './mount-points.js'
import { xattr } from './xattr.js'

/** File system magic numbers, as returned by statfs(2) on Linux. */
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
/** File system types that may be a pool of disks, or a network share backed by such a pool. */
const COMPOSITE_TYPES = [FUSE, NFS, CIFS, SMB2, V9FS, AUFS]
/**
 * File system types whose size varies with snapshots, other datasets or a setting, and whose files
 * never disappear when a disk drops out.
 */
const ELASTIC_TYPES = [ZFS, BTRFS, TMPFS]

/**
 * Extended attribute in which mergerfs lists a file's path in every branch. See "file / directory
 * xattrs" in mergerfs(1).
 */
const BRANCH_PATHS = 'user.mergerfs.allpaths'

/**
 * Reads the layout of the storage that `folder` is on. Returns an empty layout if `statfs` fails,
 * so that a failing disk is treated as a layout change.
 */
export async function readLayout(folder: string): Promise<DiskLayout> {
  try {
    const stats = await statfs(folder, { bigint: true })
    return layoutOf(folder, stats, typeOf(stats) === FUSE ? await branchPathsOf(folder) : [])
  } catch (error) {
    return layoutAfter(error)
  }
}

/**
 * Synchronous version of {@link readLayout}. It blocks the thread for as long as the file system
 * stalls.
 */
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
  // macOS numbers file system types in driver load order, so they are not stable. 32-bit systems
  // sign-extend the value.
  return process.platform === 'linux' ? Number(BigInt.asUintN(32, type)) : 0
}

/**
 * Returns the folder's path in each branch of a mergerfs pool that contains it, or an empty list on
 * other file systems. Must not be called on Windows.
 */
export async function branchPathsOf(folder: string): Promise<string[]> {
  // The xattr library does not follow symlinks, and the folder may be a symlink.
  return splitPaths(await xattr().getAttribute(`${folder}/.`, BRANCH_PATHS))
}

function branchPathsOfSync(folder: string): string[] {
  return splitPaths(xattr().getAttributeSync(`${folder}/.`, BRANCH_PATHS))
}

function splitPaths(paths: Buffer | null): string[] {
  return paths === null ? [] : String(paths).split('\0')
}

/**
 * Returns the folder's path in each lower layer of an overlayfs. The mount table does not record
 * the base of a relative layer path, so it is resolved against the parent of the mount point.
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
 * Labels each path with the mount point that it is on, and adds the mount points below it. The path
 * alone does not prove that a disk is present, because it may also exist under the mount point of
 * an unmounted disk.
 */
function withMounts(paths: readonly string[]): string[] {
  if (paths.length === 0) return []
  const points = [...new Set(allMountPoints())].sort()
  return paths.flatMap((path) => [
    `${path} on ${points.findLast((point) => isWithin(path, point)) ?? '/'}`,
    ...points.filter((point) => point.startsWith(`${path}/`)),
  ])
}

/**
 * Checks whether a file system may span several disks, so that it can stay mounted while some of
 * its files are missing. Always false on platforms other than Linux, because the file system type
 * is unknown there.
 */
export function maySpanDisks({ type }: DiskLayout): boolean {
  return COMPOSITE_TYPES.includes(type)
}
