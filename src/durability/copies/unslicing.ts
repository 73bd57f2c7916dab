/**
 * Chooses holders for erasure coded extents that get whole copies again, because their policies have changed. Pure.
 *
 * An extent whose policies name another erasure code gets whole copies too. Then the slicer codes it anew.
 */
import {
  CHANGED_EXTENTS_MAX,
  copiesWanted,
  type ExtentGroup,
  type ExtentNumber,
  type ExtentPlacement,
  extentOf,
  groupHolder,
  isCodeWanted,
  policiesOf,
} from '../../metadata/index.js'
import { placeMore } from '../../placement/index.js'
import type { LookInput } from './look.js'
import { countedMembers } from './members.js'
import { marginOf } from './plan.js'
import { Receivers } from './receivers.js'

type ExtentLike = Pick<ExtentGroup, 'holders' | 'needed' | 'policies'>

/** @returns the extents for one command */
export function extentsToUnslice(input: LookInput): ExtentPlacement[] {
  const { members, index, state } = input
  const policyOf = policiesOf(state)
  const getsWholeCopies = ({ holders, needed, policies }: ExtentLike) => {
    if (needed === 0 || marginOf({ holders, needed }, members) < 0) return false
    const shards = holders.filter(({ state, hasSlice }) => hasSlice && state !== 'leaving').length
    return shards === 0 || !isCodeWanted(policies, { needed, shards }, policyOf)
  }
  const chosen = new Set(index.groups().filter(getsWholeCopies))
  if (chosen.size === 0) return []
  const extents = index.extentsIn(chosen, CHANGED_EXTENTS_MAX).filter((extent) => {
    const record = extentOf(state, extent)
    if (record === undefined) return false
    const policies = record.policies.map(({ policy }) => policy)
    const holders = record.holders.map(groupHolder)
    return getsWholeCopies({ holders, needed: record.coding?.needed ?? 0, policies })
  })
  return wholeCopiesFor(extents, input)
}

/** @returns the holders of whole copies for those of these extents that can get them now, enough for one command */
export function wholeCopiesFor(
  extents: readonly ExtentNumber[],
  { members, index, state }: LookInput,
): ExtentPlacement[] {
  const groups = index.groups()
  const policyOf = policiesOf(state)
  const counted = countedMembers(members)
  // A node that is away for a moment comes back with its slices.
  const returned = new Map(
    [...members].map(([peerId, each]) => [
      peerId,
      { ...each, answers: each.answers || each.keeps },
    ]),
  )
  const receivers = new Map<number, Receivers>()
  const placements: ExtentPlacement[] = []
  for (const extent of extents.slice(0, CHANGED_EXTENTS_MAX)) {
    const record = extentOf(state, extent)
    if (record === undefined) continue
    const policies = record.policies.map(({ policy }) => policy)
    const holders = record.holders.map(groupHolder)
    const needed = record.coding?.needed ?? 0
    if (marginOf({ holders, needed }, members) < 0) continue
    const margin = marginOf({ holders, needed }, returned)
    const shards = copiesWanted(policies, policyOf)
    const receiver = receivers.get(shards) ?? new Receivers(counted, groups, { shards, needed: 1 })
    receivers.set(shards, receiver)
    const now = holders.filter(({ state, hasSlice }) => !hasSlice && state !== 'leaving')
    const kept = now.filter(({ peerId }) => counted.get(peerId)?.keeps).slice(0, shards)
    const places = kept.map(({ peerId: node }) => {
      return { id: node, node, zone: counted.get(node)!.zone }
    })
    const { layout } = receiver
    const added = layout === undefined ? [] : placeMore(layout, places, extent)
    const peerIds = [...places, ...added].map(({ node }) => node)
    // Nothing changes, or no node can take a copy now.
    if (peerIds.length === 0 || (added.length === 0 && kept.length === now.length)) continue
    // The slices are released for these copies, so at least as many nodes must be able to fail as now. Often others
    // can take a copy soon, when they have fetched what they must.
    if (peerIds.length - 1 < Math.min(margin, shards - 1)) continue
    placements.push({ extent, version: record.version, holders: peerIds })
    for (const { node } of added) receiver.add(node, record.sizeBytes)
  }
  return placements
}
