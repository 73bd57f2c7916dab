/**
 * Groups members by machine. A machine that protects its disks runs one disk member per disk, in
 * addition to the host, which is the member in its data directory. Any other member counts as a
 * machine of its own. All functions are pure.
 */
import type { NodeRecord } from '../../wire/state/types.js'

type Member = Pick<NodeRecord, 'peerId' | 'machine' | 'state'>

/** Returns the peer id of the host on a member's machine, which identifies that machine. */
export function machineOf({ peerId, machine }: Pick<NodeRecord, 'peerId' | 'machine'>): string {
  return machine ?? peerId
}

/** Returns the disk members of a host, excluding removed ones. */
export function diskMembersOf<T extends Member>(records: readonly T[], host: string): T[] {
  return records.filter(({ machine, state }) => machine === host && state !== 'removed')
}

/** Checks whether all always-on members, including witnesses, are on the same machine. */
export function runsOnOneMachine(records: readonly NodeRecord[]): boolean {
  const alwaysOn = records.filter(
    ({ state, leaving, kind }) => state !== 'removed' && !leaving && kind !== 'part-time',
  )
  return new Set(alwaysOn.map(machineOf)).size === 1
}

/**
 * Returns the failure domain of each member, keyed by peer id. Copies are spread across these
 * domains. A member's domain is normally the zone of its machine. If all machines are in the same
 * zone and at least one has disk members, each machine is its own domain.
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
