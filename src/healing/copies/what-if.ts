/** Calculates what would happen if nodes or a disk failed. Pure. */
import { majorityOf } from '../../base/index.js'
import { DEFAULT_POLICY, type ExtentGroup, type PolicyLookup } from '../../metadata/index.js'
import { usableBytes } from '../../placement/index.js'
import { filesHealth, withColdFiles } from './health.js'
import type { CopyMember } from './members.js'
import { failuresToleratedBy } from './plan.js'
import { disksOf } from './policies.js'

export interface LostDisk {
  peerId: string
  usedBytes: number
  /** How much could still be stored on it. */
  leftBytes: number
}

export interface WhatIfInput {
  groups: readonly ExtentGroup[]
  members: ReadonlyMap<string, CopyMember>
  policyOf: PolicyLookup
  leader: string | undefined
  rateBytesPerSecond: number
  /** The copies of a node that is away are made again after this time. */
  graceMs: number
  /** Peer ids of the nodes that fail. */
  failed: ReadonlySet<string>
  /** The size of the cold contents in vaults that are folders of these nodes. @default 0 */
  coldBytes?: number
  /** A disk that fails. Its node goes on. */
  disk?: LostDisk | undefined
}

export interface FailureOutcome {
  /** The result in one sentence. */
  summary: string
  failed: string[]
  /** Size of the files that could not be read. Of large ones, only the unreadable segments count. */
  unreadableBytes: number
  votersLeft: number
  votersNeeded: number
  electsLeader: boolean
  /** The number of further nodes that may fail. -1 if something can't be read. */
  failuresTolerated: number
  failuresToleratedAfterRepair: number
  copyBytes: number
  /** Peer ids of the nodes that would get the copies. */
  receivers: string[]
  /** Time until the missing copies are made. Undefined if none can be made. */
  seconds: number | undefined
  usableBytes: number
  usableBytesThen: number
}

export function whatIf(input: WhatIfInput): FailureOutcome {
  const { members: now, policyOf, rateBytesPerSecond, failed, disk, leader, coldBytes = 0 } = input
  const members = membersAfter(input)
  // Nobody knows which files are on the disk, so all files of its node count as incomplete there.
  const groups = input.groups.map((group) => (disk ? withoutCopiesOn(group, disk.peerId) : group))
  const onNodes = filesHealth({ groups, members, policyOf, rateBytesPerSecond })
  const health = withColdFiles(onNodes, { lost: 0, past: 0, unavailable: Math.sign(coldBytes) })
  const lost = groups.filter(
    (group, at) =>
      failuresToleratedBy(group, members) < 0 && failuresToleratedBy(input.groups[at]!, now) >= 0,
  )
  const voters = [...members.values()].filter(({ votes }) => votes)
  const votersNeeded = majorityOf(voters.length)
  const votersLeft = voters.filter(({ answers }) => answers).length
  const canChange = votersLeft >= votersNeeded
  const copyBytes = canChange ? Math.min(health.leftBytes, disk?.usedBytes ?? Infinity) : 0
  const share = health.leftBytes > 0 ? copyBytes / health.leftBytes : 0
  const unreadableBytes = lost.reduce((total, { sizeBytes }) => total + sizeBytes, 0)
  const room = (of: WhatIfInput['members']) => usableBytes(disksOf(of), policyOf(DEFAULT_POLICY))
  const outcome = {
    failed: [...failed],
    unreadableBytes: Math.min(unreadableBytes, disk?.usedBytes ?? Infinity) + coldBytes,
    votersLeft,
    votersNeeded,
    electsLeader: leader !== undefined && failed.has(leader),
    failuresTolerated: health.failuresTolerated,
    failuresToleratedAfterRepair: canChange
      ? health.failuresToleratedAfterRepair
      : health.failuresTolerated,
    copyBytes,
    receivers: copyBytes > 0 ? receiversOf(groups, members) : [],
    seconds: copyBytes > 0 ? (health.secondsLeft ?? 0) * share : undefined,
    usableBytes: room(now),
    usableBytesThen: canChange ? room(members) : 0,
  }
  return { summary: sentenceOf(outcome), ...outcome }
}

function membersAfter({ members, failed, disk, graceMs }: WhatIfInput): Map<string, CopyMember> {
  return new Map(
    [...members].map(([peerId, member]) => {
      if (failed.has(peerId)) {
        const away = { answers: false, takes: false, graceLeftMs: member.leaves ? 0 : graceMs }
        return [peerId, member.answers ? { ...member, ...away } : member]
      }
      if (disk?.peerId !== peerId) return [peerId, member]
      return [peerId, { ...member, freeBytes: Math.max(0, member.freeBytes - disk.leftBytes) }]
    }),
  )
}

function withoutCopiesOn({ holders, ...group }: ExtentGroup, lost: string): ExtentGroup {
  return {
    ...group,
    holders: holders.map((each) => (each.peerId === lost ? { ...each, isComplete: false } : each)),
  }
}

/** The nodes with room that lack a copy of something. */
function receiversOf(groups: readonly ExtentGroup[], members: WhatIfInput['members']): string[] {
  return disksOf(members)
    .filter(({ node, freeBytes }) => {
      const has = ({ holders }: ExtentGroup) =>
        holders.some(({ peerId, isComplete }) => peerId === node && isComplete)
      return freeBytes > 0 && groups.some((group) => !has(group))
    })
    .map(({ node }) => node)
}

function sentenceOf(outcome: Omit<FailureOutcome, 'summary'>): string {
  const {
    unreadableBytes,
    votersLeft,
    votersNeeded,
    failuresTolerated,
    failuresToleratedAfterRepair,
  } = outcome
  const canChange = votersLeft >= votersNeeded
  if (unreadableBytes > 0) {
    return canChange
      ? "Some files couldn't be read until it is back"
      : 'Files could only be read, and some not even that'
  }
  if (!canChange) return 'Nothing is lost, but files could only be read'
  if (failuresTolerated > 0) return 'Nothing is lost, and work goes on'
  return failuresToleratedAfterRepair > failuresTolerated
    ? 'Nothing is lost, but no other node may fail until the copies are made again'
    : 'Nothing is lost, but no other node may fail after it'
}
