/**
 * Groups members by machine. A machine that protects its disks runs one member for each of them (a disk member),
 * beside the member in its data directory (its host). Any other member is a machine of its own. Pure.
 */
import type { NodeRecord } from '../../wire/state/types.js'

type Member = Pick<NodeRecord, 'peerId' | 'machine' | 'state'>

/** Returns the peer id of the host of a member's machine. */
export function machineOf({ peerId, machine }: Pick<NodeRecord, 'peerId' | 'machine'>): string {
  return machine ?? peerId
}

/** Returns the disk members of a host, without removed ones. */
export function diskMembersOf<T extends Member>(records: readonly T[], host: string): T[] {
  return records.filter(({ machine, state }) => machine === host && state !== 'removed')
}

/** Whether all members that are always on, including witnesses, are on the same machine. */
export function runsOnOneMachine(records: readonly NodeRecord[]): boolean {
  const alwaysOn = records.filter(
    ({ state, leaving, kind }) => state !== 'removed' && !leaving && kind !== 'part-time',
  )
  return new Set(alwaysOn.map(machineOf)).size === 1
}

/**
 * Returns the failure domain of each member by peer id, over which copies are spread. That is the zone of its machine.
 * While zones don't tell the machines apart, and one of them has disk members, it is the machine itself.
 */
export function failureDomainsOf(
  records: readonly (Member & Pick<NodeRecord, 'zone'>)[],
): Map<string, string> {
  const members = records.filter(({ state }) => state !== 'removed')
  const zones = new Map(records.map(({ peerId, zone }) => [peerId, zone]))
  const zoneOf = (member: Member) => zones.get(machineOf(member)) ?? ''
  const isByMachine =
    members.some(({ machine }) => machine !== undefined) && new Set(members.map(zoneOf)).size === 1
  return new Map(members.map((each) => [each.peerId, isByMachine ? machineOf(each) : zoneOf(each)]))
}
