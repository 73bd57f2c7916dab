/**
 * Pure function that chooses which extents get new holders next, starting with those most at risk.
 */
import {
  CHANGED_EXTENTS_MAX,
  copiesWanted,
  type ExtentGroup,
  type ExtentIndex,
  type ExtentPlacement,
  extentOf,
  failuresToleratedByPolicies,
  type Getter,
  groupHolder,
  policiesOf,
  readFeatureLevel,
  regularHolders,
  sparesAmong,
  WRITABLE_LEVEL,
} from '../../metadata/index.js'
import type { Scheme } from '../../placement/index.js'
import { isTight, lacksMembersToCode, rewriteBacklog } from './backlog.js'
import { type CopyMember, countedMembers } from './members.js'
import { betterHolders, betterSliceHolders, failuresToleratedBy } from './plan.js'
import { type Headroom, Receivers } from './receivers.js'
import { spareSlices, spareTakers } from './spare-plan.js'

type ExtentLike = Pick<ExtentGroup, 'holders' | 'needed' | 'policies' | 'sizeBytes'>

export interface PlanningInput {
  members: ReadonlyMap<string, CopyMember>
  index: Pick<ExtentIndex, 'groups' | 'extentsIn'>
  state: Getter
}

/** What the worker has observed in earlier planning rounds. */
export interface RewritePace {
  /** Whether the rewriters are reducing their backlog. */
  isRewriting?: boolean
  /** Whether a conversion has to pause before it uses more of the nodes' headroom. */
  isPaused?: boolean
}

/**
 * Returns the next batch of placement changes, limited to what fits in one command. Extents that
 * tolerate the fewest failures come first.
 */
export function nextPlacements(
  { members, index, state }: PlanningInput,
  { isRewriting = false, isPaused = false }: RewritePace = {},
): ExtentPlacement[] {
  const groups = index.groups()
  const counted = countedMembers(members)
  const partTime = new Map([...members].filter(([peerId]) => !counted.has(peerId)))
  const policyOf = policiesOf(state)
  const receivers = new Map<string, Receivers>()
  const receiversOf = (scheme: Scheme, headroom: Headroom = 'used') => {
    const key = `${scheme.needed} ${scheme.shards} ${headroom}`
    const found = receivers.get(key) ?? new Receivers(counted, groups, scheme, headroom)
    receivers.set(key, found)
    return found
  }
  const backlog = new Set(rewriteBacklog({ groups, members, policyOf }))
  /**
   * Decides whether a group's extents get additional full copies now, and from which space. Copies
   * of extents that are about to be erasure-coded are a detour, which would take the space of the
   * slices. They are made only to replace a lost copy, or if the rewriters are not getting anywhere.
   */
  const spaceForCopies = (group: ExtentGroup): Headroom | undefined => {
    const { policies } = group
    const holders = group.holders.filter(({ peerId }) => !partTime.has(peerId))
    const sources = holders.map(({ peerId }) => members.get(peerId))
    // When the missing member returns, the rewriters will need space on all of them.
    if (lacksMembersToCode(policies, { members, policyOf })) return 'kept'
    if (!backlog.has(group)) {
      // The source of a conversion frees its copy on the same disks, but only afterwards.
      const isInPlace = sources.some((each) => each?.overlaps)
      return !isInPlace ? 'used' : isPaused ? 'kept' : 'rationed'
    }
    const isSafe =
      failuresToleratedBy(group, members) >= failuresToleratedByPolicies(policies, policyOf)
    const isMoving = sources.some((each) => each?.keeps === false)
    // A single copy that stays where it is may be what a loss has left.
    const isIntact =
      (holders.length > 1 || isMoving) &&
      holders.every(({ isComplete }, at) => isComplete && sources[at]?.answers)
    if (isRewriting && (isSafe || isIntact)) return undefined
    return isSafe && !isMoving && isTight(policies, { members, policyOf }) ? undefined : 'kept'
  }
  const extras = new Receivers(partTime, groups, { shards: 1, needed: 1 })
  const allTakers = spareTakers(groups, members)
  // A read-only drive may refuse slices on spares, and with them the repairs in the same batch.
  const addsSpareSlices = readFeatureLevel(state) >= WRITABLE_LEVEL
  const better = (
    { holders, needed, policies, sizeBytes }: ExtentLike,
    key: number,
    headroom: Headroom | undefined,
  ): Pick<ExtentPlacement, 'holders' | 'spares'> | undefined => {
    const takers = allTakers.filter(({ roomBytes }) => roomBytes >= sizeBytes)
    // While the spare that is being filled is busy, its extents must not go to the next spare.
    const busy = takers.filter(({ peerId }) => extras.isFull(peerId))
    const open = takers.filter(
      (each) => !busy.includes(each) && (each.takesAll || busy.length === 0),
    )
    if (needed === 0) {
      const copies = copiesWanted(policies, policyOf)
      const input = {
        members,
        copies,
        takers: open,
        // A getter, so that the layout is computed only for extents that need another holder.
        get layout() {
          return headroom && receiversOf({ shards: copies, needed: 1 }, headroom).layout
        },
      }
      const next = betterHolders(holders, input, key)
      return next && { holders: next }
    }
    if (failuresToleratedBy({ holders, needed }, members) < 0) return undefined
    const slices = regularHolders(holders)
    const input = {
      members,
      needed,
      get layout() {
        return receiversOf({ shards: slices.length, needed }).layout
      },
    }
    const next = betterSliceHolders(slices, input, key)
    const spares = spareSlices(holders, { members, takers: addsSpareSlices ? open : [] })
    if (next === undefined && spares.join() === sparesAmong(holders).join()) return undefined
    return {
      holders: next ?? slices.map(({ peerId }) => peerId),
      ...(spares.length > 0 && { spares }),
    }
  }
  /** The groups that need a change, in batches that are equally urgent and use the same space. */
  const urgent = new Map<
    string,
    { failuresTolerated: number; headroom: Headroom | undefined; chosen: Set<ExtentGroup> }
  >()
  for (const group of groups) {
    const headroom = group.needed === 0 ? spaceForCopies(group) : 'used'
    const average = { ...group, sizeBytes: group.sizeBytes / group.extents }
    if (better(average, 0, headroom) === undefined) continue
    const failuresTolerated = failuresToleratedBy(group, members)
    const key = `${failuresTolerated} ${headroom}`
    if (!urgent.has(key)) urgent.set(key, { failuresTolerated, headroom, chosen: new Set() })
    urgent.get(key)!.chosen.add(group)
  }
  const placements: ExtentPlacement[] = []
  const batches = [...urgent.values()].sort((a, b) => a.failuresTolerated - b.failuresTolerated)
  for (const { chosen, headroom } of batches) {
    const left = CHANGED_EXTENTS_MAX - placements.length
    for (const extent of index.extentsIn(chosen, left)) {
      const record = extentOf(state, extent)
      if (record === undefined) continue
      const now = record.holders.map(groupHolder)
      const policies = record.policies.map(({ policy }) => policy)
      const needed = record.coding?.needed ?? 0
      const next = better(
        { holders: now, needed, policies, sizeBytes: record.sizeBytes },
        extent,
        headroom,
      )
      if (next === undefined) continue
      const { holders, spares = [] } = next
      placements.push({ extent, version: record.version, ...next })
      for (const taker of allTakers) {
        const { peerId } = taker
        if (![...holders, ...spares].includes(peerId) || now.some((each) => each.peerId === peerId))
          continue
        taker.roomBytes -= record.sizeBytes
        extras.add(peerId, record.sizeBytes)
      }
      for (const [at, peerId] of holders.entries()) {
        const isNew =
          needed === 0 ? now.every((each) => each.peerId !== peerId) : now[at]?.peerId !== peerId
        if (!isNew) continue
        for (const each of receivers.values()) each.add(peerId, record.sizeBytes)
      }
    }
  }
  return placements
}
