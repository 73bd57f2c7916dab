/**
 * Decides which nodes should hold an extent. Pure.
 *
 * A holder is only replaced when another node can take its place. Copies that exist are preferred to new
 * ones, so a node that returns keeps its copies, unless other nodes are fetching them already.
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
  /** The members that can take a copy now. Undefined if there are none. */
  readonly layout: Layout | undefined
  /** The wanted number of copies. */
  copies: number
}

/** The number of nodes that may fail before an extent can't be read. -1 if it can't be read now. */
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
  // An extra copy doesn't count, but while it answers the extent can be read.
  return (counted || Math.min(1, lossesToDestroy(readable, needed))) - 1
}

function isReadable(
  { peerId, state, isComplete }: GroupHolder,
  members: CopiesInput['members'],
): boolean {
  return state !== 'pending' && isComplete && members.get(peerId)?.answers === true
}

/**
 * The nodes that should hold an extent from now on.
 *
 * @param key a number that decides among equally good nodes, for example the extent's own
 * @returns undefined if no change is needed or possible now
 */
export function betterHolders(
  holders: readonly GroupHolder[],
  input: CopiesInput,
  key: number,
): string[] | undefined {
  const { members, copies } = input
  // No node could send the bytes to a new holder.
  if (failuresToleratedBy({ holders, needed: 0 }, members) < 0) return undefined
  const all = holders.filter(({ peerId }) => members.has(peerId))
  const isExtra = ({ peerId }: GroupHolder) => members.get(peerId)!.kind === 'part-time'
  const known = all.filter((each) => !isExtra(each))
  const keeping = known.filter(({ peerId }) => members.get(peerId)!.keeps)
  const waiting = keeping.filter((each) => waitsForRoom(each, members))
  const able = keeping.filter((each) => !waiting.includes(each))
  const placed = able.filter(({ state }) => state !== 'leaving')
  // A move goes on while it can. Otherwise each look would take back what the balancer has begun.
  const goesOn = placed.length >= copies && placed.every((each) => isWell(each, members))
  const staying = (goesOn ? placed : able).sort(
    (a, b) => preference(b, members) - preference(a, members),
  )
  const isSafe = staying.slice(0, copies).every((each) => isReadable(each, members))
  // Further copies are only released when all others can be read.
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
  // Copies on silent nodes may be lost, so none that can be read is released for them.
  const allAnswer = next.every(({ peerId }) => members.get(peerId)!.answers)
  // A leaving node must keep its copy only while other nodes can still get one.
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

/** Whether the holder has the bytes, or can fetch them. */
function isWell(holder: GroupHolder, members: CopiesInput['members']): boolean {
  return holder.state === 'pending'
    ? members.get(holder.peerId)!.answers
    : isReadable(holder, members)
}

/** Whether the node is full and doesn't have the bytes yet. Another one takes its place if it has room. */
export function waitsForRoom(
  { peerId, state }: GroupHolder,
  members: CopiesInput['members'],
): boolean {
  return state === 'pending' && members.get(peerId)?.freeBytes === 0
}

export interface SlicesInput extends Pick<CopiesInput, 'members' | 'layout'> {
  /** The number of slices from which the extent can be read. */
  needed: number
}

/**
 * The nodes that should hold the slices of an erasure coded extent from now on, in the order of the slices. Each slice
 * gets a node of its own as soon as there is one. Until then it keeps its holder, also one that is no member any more.
 *
 * @param slices the nodes that hold them now, or must get them
 * @returns undefined if no change is needed or possible now
 */
export function betterSliceHolders(
  slices: readonly GroupHolder[],
  input: SlicesInput,
  key: number,
): string[] | undefined {
  const { members } = input
  const isStaying = (slice: GroupHolder) => {
    const { keeps = false, kind } = members.get(slice.peerId) ?? {}
    return keeps && kind !== 'part-time' && !waitsForRoom(slice, members)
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
  // If there are too few free nodes, a slice that is lost needs one more than a slice on a node that is leaving.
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
 * Gives lost slices to nodes that have one already, if more nodes may fail then. For example, four nodes with the six
 * slices of 4+2 survive the loss of any one of them.
 *
 * @param peerIds the holder of each slice
 * @param lost the numbers of the slices that have lost their holder, and for which no other node is free
 */
function sharingNodes(
  peerIds: readonly string[],
  lost: readonly number[],
  { members, needed }: SlicesInput,
): string[] | undefined {
  const open = [...countedMembers(members).values()].filter(
    ({ takes, freeBytes }) => takes && freeBytes > 0,
  )
  // This node is only busy with other extents now.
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
