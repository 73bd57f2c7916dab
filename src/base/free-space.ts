/**
 * Placeholder for free space that is unknown but probably large: 1 PiB, as in rclone and JuiceFS.
 */
export const UNKNOWN_FREE_BYTES = 2 ** 50

/**
 * Returns the free space to report over protocols that can't express "unknown", and whose clients
 * refuse to write a file that appears too large.
 *
 * @param overflows whether files move to a vault when the disks fill up. The real free space is
 *   then unknown, because S3 stores don't report it
 */
export function shownFreeBytes(usableBytes: number, overflows: boolean): number {
  return overflows ? Math.max(usableBytes, UNKNOWN_FREE_BYTES) : usableBytes
}
