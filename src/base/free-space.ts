/** Stands for "not known, and probably much", as in rclone and JuiceFS: 1 PiB. */
export const UNKNOWN_FREE_BYTES = 2 ** 50

/**
 * The free space for protocols that can only tell a number, and whose clients refuse a file that seems too large.
 *
 * @param overflows whether files move to a vault when the disks fill. No S3 store tells its room
 */
export function shownFreeBytes(usableBytes: number, overflows: boolean): number {
  return overflows ? Math.max(usableBytes, UNKNOWN_FREE_BYTES) : usableBytes
}
