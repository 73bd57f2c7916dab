/** Chooses the extents that get other holders next, the most endangered ones first. Pure. */
import {
  CHANGED_EXTENTS_MAX,
  copiesWanted,
  type ExtentGroup,
  type ExtentIndex,
  type ExtentPlacement,
  extentOf,
  type Getter,
  groupHolder,
  policiesOf,
} from '../../metadata/index.js'
import type { Scheme } from '../../placement/index.js'
import { type CopyMember, countedMembers } from './members.js'
import { betterHolders, betterSliceHolders, failuresToleratedBy } from './plan.js'
import { Receivers } from './receivers.js'

type ExtentLike = Pick<ExtentGroup, 'holders' | 'needed' | 'policies'>

export interface LookInput {
  members: ReadonlyMap<string, CopyMember>
  index: Pick<ExtentIndex, 'groups' | 'extentsIn'>
  state: Getter
}

/** @returns the extents for one command */
export function nextPlacements({ members, index, state }: LookInput): ExtentPlacement[] {
  const groups = index.groups()
  const counted = countedMembers(members)
  const partTime = new Map([...members].filter(([peerId]) => !counted.has(peerId)))
  const policyOf = policiesOf(state)
  const receivers = new Map<string, Receivers>()
  const receiversOf = (scheme: Scheme) => {
    const key = `${scheme.needed} ${scheme.shards}`
    const found = receivers.get(key) ?? new Receivers(counted, groups, scheme)
    receivers.set(key, found)
    return found
  }
  const extras = new Receivers(partTime, groups, { shards: 1, needed: 1 })
  const better = ({ holders, needed, policies }: ExtentLike, key: number) => {
    if (needed === 0) {
      const copies = copiesWanted(policies, policyOf)
      const input = {
        members,
        copies,
        extraLayout: extras.layout,
        // Calculated only for an extent that lacks a holder.
        get layout() {
          return receiversOf({ shards: copies, needed: 1 }).layout
        },
      }
      return betterHolders(holders, input, key)
    }
    if (failuresToleratedBy({ holders, needed }, members) < 0) return undefined
    const slices = holders.filter(({ state }) => state !== 'leaving')
    const input = {
      members,
      needed,
      get layout() {
        return receiversOf({ shards: slices.length, needed }).layout
      },
    }
    return betterSliceHolders(slices, input, key)
  }
  const urgent = new Map<number, Set<ExtentGroup>>()
  for (const group of groups) {
    if (better(group, 0) === undefined) continue
    const failuresTolerated = failuresToleratedBy(group, members)
    urgent.set(failuresTolerated, (urgent.get(failuresTolerated) ?? new Set()).add(group))
  }
  const placements: ExtentPlacement[] = []
  for (const [, chosen] of [...urgent].sort(([a], [b]) => a - b)) {
    const left = CHANGED_EXTENTS_MAX - placements.length
    for (const extent of index.extentsIn(chosen, left)) {
      const record = extentOf(state, extent)
      if (record === undefined) continue
      const now = record.holders.map(groupHolder)
      const policies = record.policies.map(({ policy }) => policy)
      const needed = record.coding?.needed ?? 0
      const holders = better({ holders: now, needed, policies }, extent)
      if (holders === undefined) continue
      placements.push({ extent, version: record.version, holders })
      for (const [at, peerId] of holders.entries()) {
        const isNew =
          needed === 0 ? now.every((each) => each.peerId !== peerId) : now[at]?.peerId !== peerId
        if (!isNew) continue
        for (const each of [...receivers.values(), extras]) each.add(peerId, record.sizeBytes)
      }
    }
  }
  return placements
}
