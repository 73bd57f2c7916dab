/** Pure functions that simulate the effect of node or disk failures. */
import { majorityOf } from '../../base/index.js'
import { DEFAULT_POLICY, type ExtentGroup, type PolicyLookup } from '../../metadata/index.js'
import { usableBytes } from '../../placement/index.js'
import { doubtfulHolders, filesHealth, withColdFiles } from './health.js'
import type { CopyMember } from './members.js'
import { failuresToleratedBy } from './plan.js'
import { disksOf } from './policies.js'

export interface LostDisk {
  peerId: string
  usedBytes: number
  /** Number of bytes that could still be stored on the disk. */
  leftBytes: number
}

export interface WhatIfInput {
  groups: readonly ExtentGroup[]
  members: ReadonlyMap<string, CopyMember>
  policyOf: PolicyLookup
  leader: string | undefined
  rateBytesPerSecond: number
  /** How long a node may be offline before its copies are re-replicated. */
  graceMs: number
  /** Peer ids of the nodes that are assumed to fail. */
  failed: ReadonlySet<string>
  /**
   * Total size of the cold files in vaults that are local folders on the failing nodes.
   * @default 0
   */
  coldBytes?: number
  /** A disk that is assumed to fail while its node keeps running. */
  disk?: LostDisk | undefined
}

export interface FailureOutcome {
  /** One-sentence description of the outcome. */
  summary: string
  failed: string[]
  /**
   * Total size of the files that would become unreadable. For large files, only the unreadable
   * segments count.
   */
  unreadableBytes: number
  votersLeft: number
  votersNeeded: number
  electsLeader: boolean
  /**
   * Number of additional node failures that could be tolerated, or -1 if some files would be
   * unreadable.
   */
  failuresTolerated: number
  failuresToleratedAfterRepair: number
  copyBytes: number
  /** Peer ids of the nodes that would receive the replacement copies. */
  receivers: string[]
  /** Estimated time until the missing copies would be replaced. Undefined if none could be made. */
  seconds: number | undefined
  usableBytes: number
  usableBytesThen: number
}

/**
 * Predicts how the given failures would affect readability, the quorum, redundancy and capacity.
 */
export function whatIf(input: WhatIfInput): FailureOutcome {
  const { members: now, policyOf, rateBytesPerSecond, failed, disk, leader, coldBytes = 0 } = input
  const members = membersAfter(input)
  // It is not known which files are on the disk, so all copies on its node are treated as
  // incomplete.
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
  const isInDoubt = groups.some((group) => {
    const left = failuresToleratedBy(group, members)
    return left >= 0 && left < doubtfulHolders(group, members)
  })
  return { summary: sentenceOf(outcome, { isInDoubt }), ...outcome }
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

/** Returns the nodes that have free space and are missing a copy of some extent. */
function receiversOf(groups: readonly ExtentGroup[], members: WhatIfInput['members']): string[] {
  return disksOf(members)
    .filter(({ node, freeBytes }) => {
      const has = ({ holders }: ExtentGroup) =>
        holders.some(({ peerId, isComplete }) => peerId === node && isComplete)
      return freeBytes > 0 && groups.some((group) => !has(group))
    })
    .map(({ node }) => node)
}

function sentenceOf(
  outcome: Omit<FailureOutcome, 'summary'>,
  { isInDoubt }: { isInDoubt: boolean },
): string {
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
      ? 'Some files would be unreadable until the failed hardware is back online'
      : 'The drive would become read-only, and some files would be unreadable'
  }
  if (isInDoubt)
    return 'Some files might be lost, because not all of their other copies are reliable'
  if (!canChange) return 'No files would be lost, but the drive would become read-only'
  if (failuresTolerated > 0) return 'No files would be lost, and the drive would keep working'
  return failuresToleratedAfterRepair > failuresTolerated
    ? 'No files would be lost, but the drive would have no redundancy until the copies are replaced'
    : 'No files would be lost, but the drive would be left with no redundancy'
}
