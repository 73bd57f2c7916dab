/**
 * Checks whether a disk is marked as full only because its file system reports no size and no
 * capacity is configured.
 */
export function hasUnknownSize(disk: { state: string; capacityBytes: number }): boolean {
  return disk.state === 'full' && disk.capacityBytes === 0
}
