/**
 * Pure functions that decide which nodes should hold an extent.
 *
 * A holder is replaced only if another node can take its place. Existing copies are preferred to
 * new ones, so a node that comes back online keeps its copies unless other nodes are already
 * fetching them.
 */
import {
  type ExtentGroup,
  type GroupHolder,
  lossesOfSlices,
  lossesToDestroy,
} from '../../metadata/index.js'
import { type Layout, placeMore } from '../../placement/index.js'
import { countedMembers } from './members.js'
import { type SparesInput, spareCopies } from './spare-plan.js'

export interface CopiesInput extends SparesInput {
  /** Layout of the members that can currently accept a copy, or undefined if there are none. */
  readonly layout: Layout | undefined
  /** Desired number of copies. */
  copies: number
}

/**
 * Returns the number of nodes that can fail without making an extent unreadable, or -1 if it is
 * already unreadable.
 */
export function failuresToleratedBy(
  { holders, needed }: Pick<ExtentGroup, 'holders' | 'needed'>,
  members: CopiesInput['members'],
): number {
  const readable = holders.filter((each) => isReadable(each, members))
  const counts = ({ peerId, isSpare }: GroupHolder) => {
    const { kind, overlaps } = members.get(peerId)!
    return !isSpare && !overlaps && (needed > 0 || kind !== 'part-time')
  }
  const counted = lossesToDestroy(readable.filter(counts), needed)
  // An extra copy adds no fault tolerance, but it keeps the extent readable while its node is
  // responding.
  return (counted || Math.min(1, lossesToDestroy(readable, needed))) - 1
}

/**
 * Checks whether the return of its offline holders could make an erasure-coded extent readable. A
 * holder is pending as soon as it has lost one chunk, but the rest of its slice is still useful.
 */
export function mayBeCompleted(
  {
    holders,
    needed,
  }: { holders: readonly Pick<GroupHolder, 'peerId' | 'state'>[]; needed: number },
  members: CopiesInput['members'],
): boolean {
  const left = holders.filter(({ peerId }) => members.has(peerId))
  const isAway = left.some(
    ({ peerId, state }) => state !== 'pending' && !members.get(peerId)!.answers,
  )
  return needed > 0 && isAway && left.length >= needed
}

function isReadable(
  { peerId, state, isComplete }: GroupHolder,
  members: CopiesInput['members'],
): boolean {
  return state !== 'pending' && isComplete && members.get(peerId)?.answers === true
}

/**
 * Computes the new set of holders for a replicated extent.
 *
 * @param key breaks ties between equally good nodes, for example the extent's number
 * @returns the peer ids, or undefined if no change is currently needed or possible
 */
export function betterHolders(
  holders: readonly GroupHolder[],
  input: CopiesInput,
  key: number,
): string[] | undefined {
  const { members, copies } = input
  // The extent is unreadable, so no node could send the data to a new holder.
  if (failuresToleratedBy({ holders, needed: 0 }, members) < 0) return undefined
  const all = holders.filter(({ peerId }) => members.has(peerId))
  const isExtra = ({ peerId }: GroupHolder) => members.get(peerId)!.kind === 'part-time'
  const known = all.filter((each) => !isExtra(each))
  const keeping = known.filter(({ peerId }) => members.get(peerId)!.keeps)
  const waiting = keeping.filter((each) => isWaitingForSpace(each, members))
  const able = keeping.filter((each) => !waiting.includes(each))
  const placed = able.filter(({ state }) => state !== 'leaving')
  // A move in progress continues for as long as it can. Otherwise every planning round would undo
  // what the balancer has started.
  const goesOn = placed.length >= copies && placed.every((each) => isWell(each, members))
  const staying = (goesOn ? placed : able).sort(
    (a, b) => preference(b, members) - preference(a, members),
  )
  const isSafe = staying.slice(0, copies).every((each) => isReadable(each, members))
  // Surplus copies are released only when all the remaining ones are readable.
  const hasBytes = ({ state }: GroupHolder) => state !== 'pending'
  const kept = staying.filter((each, i) => i < copies || (!isSafe && hasBytes(each)))
  const places = kept.map(({ peerId: node }) => ({
    id: node,
    node,
    zone: members.get(node)!.zone,
  }))
  const layout = kept.length < copies ? input.layout : undefined
  const added = layout === undefined ? [] : placeMore(layout, places, key)
  const chosen = [...kept, ...added.map(({ node: peerId }) => ({ peerId }))]
  const next = [...chosen, ...waiting.slice(0, Math.max(0, copies - chosen.length))]
  const wanted = [...next]
  const others = known.filter((each) => !staying.includes(each) && hasBytes(each))
  // Copies on unresponsive nodes may be lost, so a readable copy is never released in their favour.
  const allAnswer = next.every(({ peerId }) => members.get(peerId)!.answers)
  // A leaving node has to keep its copy only as long as another node could still receive one.
  const possible = [...countedMembers(members).values()].filter(({ leaves }) => !leaves).length
  for (const other of others) {
    const { leaves } = members.get(other.peerId)!
    const limit = leaves ? Math.min(copies, possible || 1) : copies
    if (wanted.length < limit || (!allAnswer && isReadable(other, members))) wanted.push(other)
  }
  const peerIds = [...wanted.map(({ peerId }) => peerId), ...spareCopies(all, input)]
  const now = holders.filter(({ state }) => state !== 'leaving')
  const isSame = now.length === peerIds.length && now.every((each) => peerIds.includes(each.peerId))
  return isSame ? undefined : peerIds
}

/** Checks whether a holder has a readable copy or is able to fetch one. */
function isWell(holder: GroupHolder, members: CopiesInput['members']): boolean {
  return holder.state === 'pending'
    ? members.get(holder.peerId)!.answers
    : isReadable(holder, members)
}

/**
 * Checks whether a holder cannot fetch its copy because it is full. Such a holder is replaced if
 * another node has free space.
 */
export function isWaitingForSpace(
  { peerId, state }: GroupHolder,
  members: CopiesInput['members'],
): boolean {
  return state === 'pending' && members.get(peerId)?.freeBytes === 0
}

export interface SlicesInput extends Pick<CopiesInput, 'members' | 'layout'> {
  /** Number of slices needed to read the extent. */
  needed: number
}

/**
 * Computes the new holders for the slices of an erasure-coded extent, in slice order. Each slice
 * gets its own node as soon as one is available. Until then it keeps its current holder, even if
 * that node is no longer a member.
 *
 * @param slices the current holders, including pending ones
 * @returns the peer ids, or undefined if no change is currently needed or possible
 */
export function betterSliceHolders(
  slices: readonly GroupHolder[],
  input: SlicesInput,
  key: number,
): string[] | undefined {
  const { members } = input
  const isStaying = (slice: GroupHolder) => {
    const { keeps = false, kind } = members.get(slice.peerId) ?? {}
    return keeps && kind !== 'part-time' && !isWaitingForSpace(slice, members)
  }
  const peerIds = slices.map(({ peerId }) => peerId)
  const staying = slices.filter(isStaying)
  const firsts = staying.filter(
    (each) => staying.find(({ peerId }) => peerId === each.peerId) === each,
  )
  const layout = firsts.length < slices.length ? input.layout : undefined
  if (layout === undefined) return undefined
  const places = firsts.map(({ peerId: node }) => {
    return { id: node, node, zone: members.get(node)!.zone }
  })
  const oneEach = { ...layout, limits: { ...layout.limits, perDisk: 1, perNode: 1 } }
  const added = placeMore(oneEach, places, key).map(({ node }) => node)
  const free = added.filter((peerId) => !peerIds.includes(peerId))
  // If there are too few free nodes, a lost slice takes priority over a slice on a leaving node.
  const homeless = slices
    .filter((each) => !isStaying(each))
    .sort((a, b) => Number(isReadable(a, members)) - Number(isReadable(b, members)))
  const moving = [...homeless, ...staying.filter((each) => !firsts.includes(each))]
  const spread = slices.map((each) => free[moving.indexOf(each)] ?? each.peerId)
  const lost = homeless.slice(free.length).filter((each) => !isReadable(each, members))
  const lostAt = lost.map((each) => slices.indexOf(each))
  const shared = sharingNodes(spread, lostAt, input)
  const next = shared ?? spread
  return next.every((peerId, at) => peerId === peerIds[at]) ? undefined : next
}

/**
 * Assigns lost slices to nodes that already hold a slice, provided that this improves fault
 * tolerance. For example, four nodes that share the six slices of a 4+2 code survive the loss of
 * any one node.
 *
 * @param peerIds the holder of each slice
 * @param lost the indexes of the slices that have lost their holder and for which no other node is
 *   free
 */
function sharingNodes(
  peerIds: readonly string[],
  lost: readonly number[],
  { members, needed }: SlicesInput,
): string[] | undefined {
  const open = [...countedMembers(members).values()].filter(
    ({ takes, freeBytes }) => takes && freeBytes > 0,
  )
  // A node without a slice exists and is just busy with other extents, so it is better to wait for
  // it.
  if (open.some(({ peerId }) => !peerIds.includes(peerId))) return undefined
  const counts = new Map<string, number>()
  for (const [slice, peerId] of peerIds.entries()) {
    if (!lost.includes(slice)) counts.set(peerId, (counts.get(peerId) ?? 0) + 1)
  }
  const before = lossesOfSlices([...counts.values()], needed)
  const takers = [...counts.keys()].filter((node) => open.some(({ peerId }) => peerId === node))
  const next = [...peerIds]
  for (const slice of lost) {
    const [taker] = takers.sort((a, b) => counts.get(a)! - counts.get(b)!)
    if (taker === undefined) return undefined
    next[slice] = taker
    counts.set(taker, counts.get(taker)! + 1)
  }
  return lossesOfSlices([...counts.values()], needed) > before ? next : undefined
}

function preference(holder: GroupHolder, members: CopiesInput['members']): number {
  if (isReadable(holder, members)) return 2
  return holder.state === 'pending' ? 0 : 1
}
