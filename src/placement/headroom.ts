/**
 * Pure functions that compute the free space needed to store existing files in a different way. The
 * new form of an extent is written before the old one is freed, so such a change needs more space
 * while it runs than when it is done.
 */
import type { Disk, Scheme } from './limits.js'
import { usableBytes } from './usable.js'

const MIB = 2 ** 20
const HEADROOM_BYTES_MAX = 1024 * MIB
/** Three extents: one that is being written, and two that await garbage collection. */
const HEADROOM_BYTES_MIN = 192 * MIB
/**
 * Rate, in bytes per second, at which data moves to nodes that have less than their headroom left.
 * It lets garbage collection and the reports of free space keep up.
 */
const TIGHT_BYTES_PER_SECOND = 8 * MIB
/** Free space is low below both this fraction of the capacity and this number of bytes. */
const LOW = { share: 0.1, bytes: 16 * 1024 * MIB }
const BISECTIONS = 60

/**
 * Returns the free space, in bytes, below which a node receives moved data only slowly, so that
 * uploads still find space. It is a tenth of the capacity, but more on a small node and at most
 * 1 GiB.
 *
 * @param isConverting whether the node shares its disk with its host. Its capacity then excludes
 *   the host's chunks, so a full disk would pass for a tiny one
 */
export function headroomOf(capacityBytes: number, isConverting = false): number {
  const leastBytes = Math.min(HEADROOM_BYTES_MIN, isConverting ? Infinity : capacityBytes / 2)
  return Math.max(leastBytes, Math.min(HEADROOM_BYTES_MAX, capacityBytes / 10))
}

/**
 * Checks whether a node or disk is low on space. Its owner is then warned, and the space of removed
 * files is reclaimed without waiting for `gc`.
 */
export function isLowOnSpace({
  freeBytes,
  capacityBytes,
}: Pick<Disk, 'freeBytes' | 'capacityBytes'>): boolean {
  return freeBytes < Math.min(LOW.bytes, LOW.share * capacityBytes)
}

/** Returns how long to pause, in milliseconds, after moving data into the headroom of a node. */
export function tightPauseMs(movedBytes: number): number {
  return (1000 * movedBytes) / TIGHT_BYTES_PER_SECOND
}

/**
 * Returns the free space that a node must have to receive a rewritten copy or slice. It includes a
 * little for uploads.
 */
export function spaceToRewrite(shardBytes: number): number {
  return shardBytes + Math.min(shardBytes, 16 * MIB)
}

export interface StorageChange {
  /**
   * The disks that will store the files. `capacityBytes` is the space that these files may use in
   * the end, and `freeBytes` is the part of it that is free or garbage now.
   */
  disks: readonly Disk[]
  scheme: Scheme
  /** Total size of the files, without redundancy. */
  filesBytes: number
  /** Whether the old and the new form of the files share these disks during the change. */
  isInPlace: boolean
}

export interface Shortfall {
  /** Additional free space on each disk that would be enough for the change. */
  bytesPerDisk: number
  /** Set if the files would fit in the end, but these disks are too full to begin. */
  tooFull?: readonly Disk[]
}

/**
 * Checks whether a change has enough space. A change in place needs working space, both on enough
 * disks at the start and on all disks at the end.
 *
 * @returns undefined if it has. `bytesPerDisk` is infinite if there are too few disks for the scheme
 */
export function shortfallOf(change: StorageChange): Shortfall | undefined {
  const { disks, scheme, filesBytes, isInPlace } = change
  if (filesBytes === 0) return undefined
  // At least one extent, however small the disk is.
  const workingBytes = ({ capacityBytes }: Disk) =>
    isInPlace ? Math.min(filesBytes, headroomOf(capacityBytes, true) / 3) : 0
  const fitsInTheEnd = (moreBytes: number) => {
    const emptied = disks.map((disk) => {
      const freeBytes = Math.max(0, disk.capacityBytes + moreBytes - workingBytes(disk))
      return { ...disk, freeBytes }
    })
    return usableBytes(emptied, scheme) >= filesBytes
  }
  const tooFull = (moreBytes: number) =>
    disks.filter((disk) => disk.freeBytes + moreBytes < workingBytes(disk))
  const fits = (moreBytes: number) =>
    fitsInTheEnd(moreBytes) &&
    disks.length - tooFull(moreBytes).length >= Math.min(scheme.shards, disks.length)
  if (fits(0)) return undefined
  let [low, high] = [0, 3 * filesBytes]
  if (!fits(high)) return { bytesPerDisk: Number.POSITIVE_INFINITY }
  for (let i = 0; i < BISECTIONS; i++) {
    const middle = (low + high) / 2
    if (fits(middle)) high = middle
    else low = middle
  }
  return {
    bytesPerDisk: Math.ceil(high / MIB) * MIB,
    ...(fitsInTheEnd(0) && { tooFull: tooFull(0) }),
  }
}
