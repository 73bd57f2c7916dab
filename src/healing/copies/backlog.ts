/** Measures the stored data that is waiting to be rewritten or moved, and whether it has space. */
import {
  codeWanted,
  copiesWanted,
  EXTENT_BYTES,
  type ExtentGroup,
  type PolicyLookup,
  regularHolders,
} from '../../metadata/index.js'
import { headroomOf, type PlacedBytes, sharesOf, spaceToRewrite } from '../../placement/index.js'
import { isStranded, needsRewrite } from '../../write/index.js'
import { bytesPerHolder } from './health.js'
import { type CopyMember, countedMembers, isConverting, stayingMembers } from './members.js'
import { failuresToleratedBy } from './plan.js'
import { isBeyondRepair } from './readable-files.js'

/**
 * Size, in bytes, up to which a backlog is ignored. New small files are always waiting to be
 * erasure-coded, and some never are.
 */
const BACKLOG_BYTES_MIN = EXTENT_BYTES / 4

export interface BacklogInput {
  groups: readonly ExtentGroup[]
  members: ReadonlyMap<string, CopyMember>
  policyOf: PolicyLookup
}

/** Returns the total size of some extent groups, without redundancy. */
export function sizeOf(groups: readonly Pick<ExtentGroup, 'sizeBytes'>[]): number {
  return groups.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)
}

/** Returns the number of bytes that a member stores for some extent groups. */
export function bytesOn(member: string, groups: readonly PlacedBytes[]): number {
  const shares = groups.flatMap(sharesOf)
  return shares.reduce((sum, [peerId, bytes]) => sum + (peerId === member ? bytes : 0), 0)
}

function takersOf(members: BacklogInput['members']): CopyMember[] {
  return [...countedMembers(members).values()].filter(({ takes }) => takes)
}

/** Returns the number of members that should each have a copy or a slice under some policies. */
function shardsOf(policies: readonly string[], policyOf: PolicyLookup): number {
  const code = codeWanted(policies, policyOf)
  return code ? code.data + code.parity : copiesWanted(policies, policyOf)
}

/** Checks whether too few members have their headroom left to store files of some policies. */
export function isTight(
  policies: readonly string[],
  { members, policyOf }: Omit<BacklogInput, 'groups'>,
): boolean {
  const isShared = isConverting(members)
  const takers = takersOf(members)
  const able = takers.filter((each) => each.freeBytes >= headroomOf(each.capacityBytes, isShared))
  return able.length < Math.min(shardsOf(policies, policyOf), takers.length)
}

/** Checks whether some policies call for an erasure code that needs more members than accept files. */
export function lacksMembersToCode(
  policies: readonly string[],
  { members, policyOf }: Omit<BacklogInput, 'groups'>,
): boolean {
  const isCoded = codeWanted(policies, policyOf) !== undefined
  return isCoded && takersOf(members).length < shardsOf(policies, policyOf)
}

/** Returns the groups that have to be rewritten, or none if they are small in total. */
export function rewriteBacklog({ groups, members, policyOf }: BacklogInput): ExtentGroup[] {
  const nodes = takersOf(members).length
  const backlog = groups.filter(
    (group) => needsRewrite(group, policyOf, nodes) && !isBeyondRepair(group, members),
  )
  return sizeOf(backlog) > BACKLOG_BYTES_MIN ? backlog : []
}

/** Checks whether too few members have the free space to rewrite an extent of a group. */
function lacksSpaceToRewrite(
  { policies, sizeBytes, extents }: ExtentGroup,
  { members, policyOf }: BacklogInput,
): boolean {
  const takers = takersOf(members)
  const code = codeWanted(policies, policyOf)
  const shards = shardsOf(policies, policyOf)
  const shardBytes = Math.min(EXTENT_BYTES, sizeBytes / extents) / (code?.data ?? 1)
  const able = takers.filter(({ freeBytes }) => freeBytes >= spaceToRewrite(shardBytes))
  return able.length < Math.min(shards, takers.length)
}

/**
 * Returns the number of bytes that may be waiting for free space: those that can't be rewritten,
 * and those on leaving members while the others are short of space.
 */
export function bytesAwaitingSpace(input: BacklogInput): number {
  const { groups, members } = input
  const isStuck = ({ holders, policies }: ExtentGroup) =>
    holders.some(({ peerId }) => members.get(peerId)?.leaves) && isTight(policies, input)
  const blocked = rewriteBacklog(input).filter((group) => lacksSpaceToRewrite(group, input))
  return sizeOf(groups.filter((group) => blocked.includes(group) || isStuck(group)))
}

/**
 * Returns how many bytes of the copies and slices on the given members would find no space on the
 * others. Garbage and cache count as free space. Extents that are going to be rewritten for
 * their policy are omitted.
 *
 * @returns 0 if a member has not reported its space yet
 */
export function shortfallToDrain(input: BacklogInput, peerIds: readonly string[]): number {
  const { groups, members, policyOf } = input
  const others = [...countedMembers(members).values()].filter(
    ({ peerId, leaves }) => !leaves && !peerIds.includes(peerId),
  )
  const rooms = new Map<string, number>()
  for (const { peerId, usedBytes, freeBytes } of others) {
    if (usedBytes === undefined) return 0
    rooms.set(peerId, Math.max(0, usedBytes + freeBytes - bytesOn(peerId, groups)))
  }
  let movingBytes = 0
  /** The bytes that each member could receive, because it has no part of those extents yet. */
  const receivable = new Map<string, number>()
  for (const group of groups) {
    const holders = regularHolders(group.holders).map(({ peerId }) => peerId)
    if (!holders.some((peerId) => peerIds.includes(peerId))) continue
    if (group.needed > 0 && needsRewrite(group, policyOf, others.length)) continue
    // The slice of a member that is offline is reconstructed on the others instead.
    const isDrained = (peerId: string) =>
      peerIds.includes(peerId) && members.get(peerId)?.answers === true
    if (isStranded(group, isDrained, others.length)) {
      const copies = Math.min(copiesWanted(group.policies, policyOf), others.length)
      const bytes = group.sizeBytes - bytesPerHolder(group)
      movingBytes += copies * bytes
      for (const { peerId } of others) receivable.set(peerId, (receivable.get(peerId) ?? 0) + bytes)
      continue
    }
    const free = others.filter(({ peerId }) => !holders.includes(peerId))
    const wanted = group.needed > 0 ? holders.length : copiesWanted(group.policies, policyOf)
    const missing = Math.min(wanted, others.length) - (others.length - free.length)
    if (missing <= 0) continue
    // Full copies that await an erasure code need only the space of their slices.
    const code =
      needsRewrite(group, policyOf, others.length) && codeWanted(group.policies, policyOf)
    const bytes = bytesPerHolder(group) / (code ? code.data : 1)
    movingBytes += missing * bytes
    for (const { peerId } of free) receivable.set(peerId, (receivable.get(peerId) ?? 0) + bytes)
  }
  let leftBytes = movingBytes
  for (const [peerId, bytes] of receivable) leftBytes -= Math.min(bytes, rooms.get(peerId)!)
  return Math.max(0, Math.floor(leftBytes))
}

/** Returns why the files on some drained members are not moving, and what to do about it. */
export function drainObstacle(
  input: BacklogInput,
  peerIds: readonly string[],
): { message: string; hint: string } {
  const { members } = input
  const groups = input.groups.filter((group) =>
    group.holders.some(({ peerId }) => peerIds.includes(peerId)),
  )
  const staying = stayingMembers(members)
  if (staying.length === 0)
    return { message: 'no other node can store files', hint: 'add one: dps-node cluster invite' }
  const sources = peerIds.flatMap((peerId) => members.get(peerId) ?? [])
  const isUnreadable = groups.some((group) => failuresToleratedBy(group, members) < 0)
  const offline = [...staying, ...(isUnreadable ? sources : [])].find(({ answers }) => !answers)
  if (offline !== undefined) {
    const message = `${offline.name || 'a node'} is offline`
    return { message, hint: 'start it, or remove it; see: dps-node node ls' }
  }
  if (isUnreadable)
    return { message: 'some files are damaged', hint: 'list them: dps-node repair ls' }
  if (
    shortfallToDrain(input, peerIds) > 0 ||
    groups.some(({ policies }) => isTight(policies, input))
  ) {
    const hint = 'add a disk or a node, or free up space; see: dps-node node ls'
    return { message: "the other nodes don't have enough free space", hint }
  }
  return { message: 'copying makes no progress', hint: 'look for errors: dps-node diag workers' }
}

/**
 * Returns the number of bytes still placed on the given members. `isFetched` is true while other
 * nodes are due to fetch some of them.
 */
export function leftOn(
  groups: readonly ExtentGroup[],
  peerIds: readonly string[],
): { leftBytes: number; isFetched: boolean } {
  const left = groups.flatMap((group) =>
    group.holders
      .filter(({ peerId }) => peerIds.includes(peerId))
      .map(({ state }) => ({ state, sizeBytes: bytesPerHolder(group) })),
  )
  return {
    leftBytes: left.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0),
    isFetched: left.some(({ state }) => state === 'leaving'),
  }
}
