/** Compares two layouts of a file system. Pure. */

/** Describes the storage that a folder is on. It stays the same across a reboot. */
export interface DiskLayout {
  /** The type of the file system, as in statfs(2). 0 if it is unknown. */
  type: number
  /** The size of the file system, in its own unit. 0 if it is unknown, or says nothing about disks. */
  blocks: number
  /** Identifies the disks of a pool that hold a part of the folder. Empty if the system doesn't tell. */
  branches: string[]
}

/** A smaller change of the size, as a fraction, is not a disk. It shows that the size fluctuates, as on a share of ZFS. */
const DISK_SHARE_MIN = 0.01
/** A size that fluctuates must fall by this fraction between two scans. */
const FLUCTUATING_SHARE_MIN = 0.2

/** Whether `after` may lack a disk that `before` has. */
export function hasLostPart(before: DiskLayout, after: DiskLayout, fluctuates = false): boolean {
  const share = fluctuates ? FLUCTUATING_SHARE_MIN : DISK_SHARE_MIN
  // A disk that is mounted again replaces the size of the file system below its mount point, which may be larger.
  const hasComparableSize = after.blocks > 0 && after.branches.length <= before.branches.length
  return (
    after.type !== before.type ||
    before.branches.some((branch) => !after.branches.includes(branch)) ||
    (hasComparableSize && after.blocks < before.blocks * (1 - share))
  )
}
