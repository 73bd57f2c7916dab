import type { Member } from '../api/drive'

/** Returns a member's name. A protected disk is shown as its machine and folder. */
export function memberName({ name, machine, diskPath }: Member, all: readonly Member[]): string {
  const host = all.find(({ peerId }) => peerId === machine)
  return host === undefined ? name : `${host.name} (${diskPath || 'one of its disks'})`
}
