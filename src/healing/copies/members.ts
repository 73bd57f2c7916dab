/** Pure functions that derive the member properties on which copy placement depends. */

import { PROBLEM_KINDS } from '../../health/index.js'
import {
  diskMembersOf,
  failureDomainsOf,
  machineOf,
  type NodeKind,
  type NodeRecord,
  type NodeReport,
  UNKNOWN_SPACE,
} from '../../metadata/index.js'
import { diskIdOfMember } from './machines.js'

export interface CopyMember {
  peerId: string
  /** Name of the member. Empty if it has none. */
  name: string
  /** Failure domain of the member, as computed by `failureDomainsOf`. */
  zone: string
  /**
   * Peer id of the host node on this member's machine. Set only if the machine runs disk members,
   * and then also for the host itself.
   */
  machine?: string
  /**
   * Set for a host that still stores files on the same disks as its disk members. Its copies then
   * do not count towards redundancy.
   */
  overlaps?: true
  /**
   * Set if the member has a problem that may make its confirmed copies useless, such as corrupt
   * chunks. It affects only what is claimed about redundancy, and not the placement.
   */
  isDoubtful?: true
  /**
   * Kind of node. Copies on part-time nodes are extras: they never count towards redundancy and are
   * not replaced when lost.
   */
  kind: NodeKind
  /**
   * True if the member is responding to the leader, and its copies are therefore available to other
   * members.
   */
  answers: boolean
  /**
   * Reason why a member is not responding although it is not offline: it is still joining, or it
   * has a disk problem.
   */
  absence?: 'joining' | 'disk'
  /**
   * True if the member's copies can stay where they are. False if the member is being removed or
   * has been offline for longer than the grace period.
   */
  keeps: boolean
  /**
   * True if the member is being removed or drained, or is a witness. Its copies stay readable until
   * other members have them.
   */
  leaves: boolean
  /** True if the member can accept new copies, or extra copies in the case of a part-time node. */
  takes: boolean
  /**
   * True if the member is a voter. Every change must be acknowledged by a majority of the voters.
   */
  votes: boolean
  /**
   * Milliseconds until the copies of an offline member are re-replicated to other nodes. 0 if the
   * member is responding or the grace period has expired.
   */
  graceLeftMs: number
  /** Number of bytes available for new copies. */
  freeBytes: number
  capacityBytes: number
  /**
   * Number of bytes in use, taken from the same report as `freeBytes`. Undefined until the member
   * has sent a report.
   */
  usedBytes?: number | undefined
}

export interface MemberInput {
  /** Records of all nodes, including former members. */
  records: readonly NodeRecord[]
  /** Peer ids of the voting members. */
  voters: ReadonlySet<string>
  /** Returns the latest report from a member, if there is one. */
  reportOf(peerId: string):
    | (Pick<NodeReport, 'freeBytes' | 'capacityBytes' | 'diskTroubleMs' | 'health'> & {
        usedBytes?: number
      })
    | undefined
  /** Current time, according to the same clock as the timestamps in the records. */
  nowMs: number
  /** How long a node may be offline before its copies are re-replicated. */
  graceMs: number
}

/**
 * Checks whether a reported disk is missing, is failing, or has a corrupt volume. The chunks on
 * such a disk count as absent, although they may be intact.
 */
export function needsRepair({ state }: { state: string }): boolean {
  return state === 'failing' || state === 'missing'
}

/**
 * Returns the members whose copies count towards redundancy, that is, all members except part-time
 * nodes.
 */
export function countedMembers(members: ReadonlyMap<string, CopyMember>): Map<string, CopyMember> {
  return new Map([...members].filter(([, { kind }]) => kind !== 'part-time'))
}

/** Returns the counted members that are not being drained or removed, including offline ones. */
export function stayingMembers(members: ReadonlyMap<string, CopyMember>): CopyMember[] {
  return [...countedMembers(members).values()].filter(({ leaves }) => !leaves)
}

/** Checks whether a host still stores files on the same disks as its disk members. */
export function isConverting(members: ReadonlyMap<string, CopyMember>): boolean {
  return [...members.values()].some(({ overlaps }) => overlaps)
}

/**
 * Builds a {@link CopyMember} for every current member, keyed by peer id. Removed members are
 * omitted.
 */
export function copyMembers(input: MemberInput): Map<string, CopyMember> {
  const { records, voters, reportOf, nowMs, graceMs } = input
  const members = new Map<string, CopyMember>()
  const domains = failureDomainsOf(records)
  // A host reports some problems of its disks, with the disk's id as their subject.
  const doubtful = records.flatMap(({ peerId }) =>
    (reportOf(peerId)?.health?.problems ?? [])
      .filter(({ code }) => PROBLEM_KINDS.get(code)?.weakensCopies)
      .map(({ subject }) => subject || diskIdOfMember(peerId)),
  )
  for (const record of records) {
    const { peerId, kind, state, stateSinceMs, leaving, draining } = record
    if (state === 'removed') continue
    const isHost = diskMembersOf(records, peerId).length > 0
    const leaves = leaving || draining || kind === 'witness'
    const troubleMs = state === 'online' ? reportOf(peerId)?.diskTroubleMs : undefined
    const answers = state === 'online' && troubleMs === undefined
    const awayMs = state === 'offline' ? nowMs - stateSinceMs : (troubleMs ?? 0)
    const graceLeftMs = answers || leaves ? 0 : Math.max(0, graceMs - awayMs)
    const { freeBytes, capacityBytes } = reportOf(peerId) ?? UNKNOWN_SPACE
    members.set(peerId, {
      peerId,
      name: record.name,
      zone: domains.get(peerId)!,
      ...((isHost || record.machine !== undefined) && { machine: machineOf(record) }),
      ...(isHost && draining && { overlaps: true }),
      ...(doubtful.includes(diskIdOfMember(peerId)) && { isDoubtful: true }),
      kind,
      answers,
      ...(state === 'joining' && { absence: state }),
      ...(troubleMs !== undefined && { absence: 'disk' }),
      keeps: !leaves && (answers || graceLeftMs > 0),
      leaves,
      takes: !leaves && answers,
      votes: voters.has(peerId),
      graceLeftMs,
      freeBytes,
      capacityBytes,
      usedBytes: reportOf(peerId)?.usedBytes,
    })
  }
  return members
}
