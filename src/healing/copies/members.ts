/** The properties of members that decide about copies of files. Pure. */
import {
  diskMembersOf,
  failureDomainsOf,
  machineOf,
  type NodeKind,
  type NodeRecord,
  type NodeReport,
  UNKNOWN_SPACE,
} from '../../metadata/index.js'

export interface CopyMember {
  peerId: string
  /** Its failure domain: see `failureDomainsOf`. */
  zone: string
  /** The peer id of its machine's host. Set for all members of a machine that has disk members. */
  machine?: string
  /** Set for a host that still has files on the disks of its disk members, so that its copies don't count. */
  overlaps?: true
  /** Copies on part-time nodes are extra ones: they never count, and nothing replaces them. */
  kind: NodeKind
  /** True if the member answers the leader, so that others can read its copies. */
  answers: boolean
  /** Set if a member that doesn't answer is not offline: it is joining, or it has trouble with a disk. */
  absence?: 'joining' | 'disk'
  /**
   * True if copies on the member count. False if the member will be removed, or has been offline for too
   * long.
   */
  keeps: boolean
  /**
   * True if the member will be removed, is being drained, or is a witness. Its copies can be read until others
   * have them.
   */
  leaves: boolean
  /** True if the member may get new copies, or extra ones if it is a part-time node. */
  takes: boolean
  /** True if the member is a voter. A majority of the voters must confirm each change. */
  votes: boolean
  /**
   * Milliseconds until the copies of an offline member are made again on other nodes. 0 if the member
   * answers, or if this time has passed.
   */
  graceLeftMs: number
  /** Bytes that new copies may use. */
  freeBytes: number
  capacityBytes: number
  /** From the same report as `freeBytes`. Undefined until the member has reported. */
  usedBytes?: number | undefined
}

export interface MemberInput {
  /** The records of all nodes, including former members. */
  records: readonly NodeRecord[]
  /** Peer ids. */
  voters: ReadonlySet<string>
  /** The latest report of a member. */
  reportOf(
    peerId: string,
  ):
    | (Pick<NodeReport, 'freeBytes' | 'capacityBytes' | 'diskTroubleMs'> & { usedBytes?: number })
    | undefined
  /** The current time, by the clock that set the times in the records. */
  nowMs: number
  /** The copies of a node that is offline for longer are replaced. */
  graceMs: number
}

/** Whether a reported disk is away, fails or has a damaged volume. Its chunks count as absent, but may be intact. */
export function needsRepair({ state }: { state: string }): boolean {
  return state === 'failing' || state === 'missing'
}

/** The members on which copies count. */
export function countedMembers(members: ReadonlyMap<string, CopyMember>): Map<string, CopyMember> {
  return new Map([...members].filter(([, { kind }]) => kind !== 'part-time'))
}

/** The members by peer id, without former ones. */
export function copyMembers(input: MemberInput): Map<string, CopyMember> {
  const { records, voters, reportOf, nowMs, graceMs } = input
  const members = new Map<string, CopyMember>()
  const domains = failureDomainsOf(records)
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
      zone: domains.get(peerId)!,
      ...((isHost || record.machine !== undefined) && { machine: machineOf(record) }),
      ...(isHost && draining && { overlaps: true }),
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
