import type { NodeRecord } from '../../wire/state/types.js'

/**
 * Returns what a member is called in messages: "nas" for a machine, and "the disk /mnt/a/dps on
 * nas" for a disk member. A machine that has no name or no record is shown by its peer id.
 */
export function memberTitle(records: readonly NodeRecord[], peerId: string): string {
  const recordOf = (id: string) => records.find((record) => record.peerId === id)
  const { machine = peerId, diskPath } = recordOf(peerId) ?? {}
  const name = recordOf(machine)?.name || machine
  return diskPath === undefined ? name : `the disk ${diskPath} on ${name}`
}
