/** Says what members are called in messages, in which people know only machines and disks. */
import { plural } from '../../base/index.js'
import type { NodeRecord } from '../../wire/state/types.js'
import type { Getter } from '../state-machine/index.js'
import { readNode } from './records.js'

/** The node records, or a state that contains them. */
type Records = readonly NodeRecord[] | Getter

/**
 * Returns "nas" for a machine, and "the disk /mnt/a/dps on nas" for a disk member. A machine that
 * has no name or no record is shown by its peer id.
 */
export function memberTitle(records: Records, peerId: string): string {
  const { machine = peerId, diskPath } = recordIn(records, peerId) ?? {}
  const name = recordIn(records, machine)?.name || machine
  return diskPath === undefined ? name : `the disk ${diskPath} on ${name}`
}

/**
 * Returns the titles of several members. A machine stands for all of its disks if it is among the
 * members itself, or is offline.
 *
 * @param options.hidesPaths counts the disks instead, as in "2 disks on nas". Use it for messages
 *   that users with limited access can see
 */
export function memberTitles(
  records: Records,
  peerIds: readonly string[],
  { hidesPaths = false } = {},
): string[] {
  const machineOf = (peerId: string) => recordIn(records, peerId)?.machine ?? peerId
  return [...new Set(peerIds.map(machineOf))].flatMap((machine) => {
    const name = memberTitle(records, machine)
    if (peerIds.includes(machine) || recordIn(records, machine)?.state === 'offline') return name
    const disks = [...new Set(peerIds)].filter((peerId) => machineOf(peerId) === machine)
    if (!hidesPaths) return disks.map((peerId) => memberTitle(records, peerId))
    return `${disks.length === 1 ? 'a disk' : plural(disks.length, 'disk')} on ${name}`
  })
}

function recordIn(records: Records, peerId: string): NodeRecord | undefined {
  if ('get' in records) return readNode(records, peerId)
  return records.find((record) => record.peerId === peerId)
}
