/** Whether a disk only counts as full because its file system reports no size, and it has no capacity. */
export function hasUnknownSize(disk: { state: string; capacityBytes: number }): boolean {
  return disk.state === 'full' && disk.capacityBytes === 0
}
