/** Compares two layouts of a file system, without any I/O. */

/** Describes the storage that a folder is on. The description is stable across reboots. */
export interface DiskLayout {
  /** File system type as reported by statfs(2), or 0 if unknown. */
  type: number
  /**
   * Size of the file system in blocks. 0 if the size is unknown or does not depend on which disks
   * are present.
   */
  blocks: number
  /**
   * Identifies the disks of a pool that hold part of the folder. Empty if the system does not
   * report them.
   */
  branches: string[]
}

/**
 * Minimum relative drop in size that counts as a lost disk. A smaller change only shows that the
 * size fluctuates, as it does on a share backed by ZFS.
 */
const DISK_SHARE_MIN = 0.01
/**
 * Minimum relative drop between two scans that counts as a lost disk, if the size is known to
 * fluctuate.
 */
const FLUCTUATING_SHARE_MIN = 0.2

/** Checks whether a disk that is present in `before` may be missing in `after`. */
export function mayHaveLostDisk(
  before: DiskLayout,
  after: DiskLayout,
  fluctuates = false,
): boolean {
  const share = fluctuates ? FLUCTUATING_SHARE_MIN : DISK_SHARE_MIN
  // When a disk is remounted, its size replaces that of the file system under its mount point,
  // which may be larger.
  const hasComparableSize = after.blocks > 0 && after.branches.length <= before.branches.length
  return (
    after.type !== before.type ||
    before.branches.some((branch) => !after.branches.includes(branch)) ||
    (hasComparableSize && after.blocks < before.blocks * (1 - share))
  )
}
