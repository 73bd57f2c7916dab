/**
 * Pure functions that choose which extents to move from fuller nodes to emptier ones, for example
 * after a node has joined.
 *
 * Only fully replicated extents are moved, and only a few at a time. The previous holder keeps its
 * copy until the new holder has confirmed the extent.
 */
import {
  CHANGED_EXTENTS_MAX,
  type ExtentGroup,
  type ExtentNumber,
  type ExtentPlacement,
  extentOf,
  type Getter,
  type GroupHolder,
  groupHolder,
  hasRepeatedNode,
  regularHolders,
  sparesAmong,
} from '../../metadata/index.js'
import { type CopyMember, countedMembers } from './members.js'
import type { PlanningInput } from './next-extents.js'

/**
 * Difference in usage between two nodes, as a fraction of their capacity, above which files are
 * rebalanced automatically.
 */
export const TOLERANCE = 0.1
/**
 * Maximum number of bytes and maximum number of extents in transit at a time during rebalancing.
 * Higher limits would slow down user requests.
 */
const MOVING_BYTES_MAX = 256 * 1024 * 1024
const MOVING_EXTENTS_MAX = 16
/**
 * Maximum number of candidate destinations for a move, taken from the emptiest nodes. The limit
 * bounds the planning work in large clusters.
 */
const RECEIVERS_MAX = 32

/** Tracks the load of each node: the bytes placed on it as a fraction of its capacity for files. */
export class Loads {
  readonly #members: ReadonlyMap<string, CopyMember>
  readonly #placedBytes = new Map<string, number>()

  /**
   * Computes the loads from placements rather than from free space, because a node reclaims the
   * space of moved data only after a delay.
   */
  constructor(members: ReadonlyMap<string, CopyMember>, groups: readonly ExtentGroup[]) {
    this.#members = members
    for (const group of groups) {
      const sizeBytes = group.sizeBytes / Math.max(1, group.needed)
      for (const { peerId, state } of group.holders) {
        if (state !== 'leaving') this.#add(peerId, sizeBytes)
      }
    }
  }

  /**
   * Returns the load of a node as a fraction of its capacity.
   * @param moreBytes additional bytes to count as if they were already placed on the node
   */
  of(peerId: string, moreBytes = 0): number {
    const { capacityBytes = 1 } = this.#members.get(peerId) ?? {}
    return ((this.#placedBytes.get(peerId) ?? 0) + moreBytes) / Math.max(1, capacityBytes)
  }

  /** Updates the loads of both nodes to account for a planned move. */
  move(from: string, to: string, sizeBytes: number): void {
    this.#add(from, -sizeBytes)
    this.#add(to, sizeBytes)
  }

  #add(peerId: string, bytes: number): void {
    this.#placedBytes.set(peerId, (this.#placedBytes.get(peerId) ?? 0) + bytes)
  }

  /**
   * Returns the total number of excess bytes on overloaded nodes. A node is overloaded if its load
   * exceeds the average by more than half of `tolerance`.
   */
  unbalancedBytes(tolerance: number): number {
    const open = [...this.#members.values()].filter(({ takes }) => takes)
    const capacity = open.reduce((sum, { capacityBytes }) => sum + capacityBytes, 0)
    const placed = open.reduce((sum, { peerId }) => sum + (this.#placedBytes.get(peerId) ?? 0), 0)
    const share = placed / Math.max(1, capacity) + tolerance / 2
    return open.reduce((sum, { peerId, capacityBytes }) => {
      return sum + Math.max(0, (this.#placedBytes.get(peerId) ?? 0) - share * capacityBytes)
    }, 0)
  }
}

interface Move {
  from: string
  to: string
  /**
   * Benefit of the move: how much fuller the source is than the destination, as a fraction of
   * capacity. It is increased by 1 if the move spreads copies that are all in one zone.
   */
  gain: number
}

/**
 * Returns the new placements of the next extents to rebalance, with the most beneficial moves
 * first.
 *
 * @param tolerance the load difference between two nodes up to which nothing is moved
 */
export function nextMoves(
  { members, index, state }: PlanningInput,
  { tolerance = TOLERANCE } = {},
): ExtentPlacement[] {
  const groups = index.groups()
  const counted = countedMembers(members)
  const moving = movingNow(groups, counted)
  let leftBytes = MOVING_BYTES_MAX - moving.sizeBytes
  let left = MOVING_EXTENTS_MAX - moving.extents
  if (leftBytes <= 0 || left <= 0) return []
  const loads = new Loads(counted, groups)
  const better = (holders: readonly GroupHolder[], sizeBytes: number) =>
    bestMove(holders, { members: counted, loads, sizeBytes, tolerance })
  const useful = groups.flatMap((group) => {
    const move = isSettled(group, members) ? better(group.holders, 0) : undefined
    return move === undefined ? [] : [{ group, gain: move.gain }]
  })
  useful.sort((a, b) => b.gain - a.gain)
  const placements: ExtentPlacement[] = []
  for (const { group } of useful) {
    for (const extent of index.extentsIn(new Set([group]), left)) {
      if (left <= 0 || leftBytes <= 0) return placements
      const movable = movableOf(state, extent)
      const move = movable && better(movable.holders, movable.sizeBytes)
      if (move === undefined) continue
      placements.push(placementOf(movable!, move))
      loads.move(move.from, move.to, movable!.sizeBytes)
      leftBytes -= movable!.sizeBytes
      left--
    }
  }
  return placements
}

interface Movable extends Pick<ExtentPlacement, 'extent' | 'version'> {
  holders: GroupHolder[]
  /** The number of bytes that each holder stores. */
  sizeBytes: number
}

function movableOf(state: Getter, extent: ExtentNumber): Movable | undefined {
  const record = extentOf(state, extent)
  if (record === undefined) return undefined
  const { version, holders, sizeBytes, coding } = record
  return {
    extent,
    version,
    holders: holders.map(groupHolder),
    sizeBytes: sizeBytes / (coding?.needed ?? 1),
  }
}

function placementOf({ extent, version, holders }: Movable, { from, to }: Move): ExtentPlacement {
  const moved = regularHolders(holders).map(({ peerId }) => (peerId === from ? to : peerId))
  const spares = sparesAmong(holders)
  return { extent, version, holders: moved, ...(spares.length > 0 && { spares }) }
}

/**
 * Plans moves of about `sizeBytes` from one node to the others, even if they have a higher load.
 * The total is capped by the limit on concurrent moves.
 */
export function movesAwayFrom(
  peerId: string,
  sizeBytes: number,
  { members, index, state }: PlanningInput,
): ExtentPlacement[] {
  const counted = countedMembers(members)
  const groups = index.groups()
  const loads = new Loads(counted, groups)
  const isOn = ({ holders }: ExtentGroup) => holders.some((each) => each.peerId === peerId)
  const able = groups.filter((group) => isOn(group) && isSettled(group, members))
  const placements: ExtentPlacement[] = []
  let leftBytes = Math.min(sizeBytes, MOVING_BYTES_MAX - movingNow(groups, counted).sizeBytes)
  for (const extent of index.extentsIn(new Set(able), CHANGED_EXTENTS_MAX)) {
    if (leftBytes <= 0) break
    const movable = movableOf(state, extent)
    if (movable === undefined) continue
    const tolerance = Number.NEGATIVE_INFINITY
    const input = { members: counted, loads, sizeBytes: movable.sizeBytes, tolerance, only: peerId }
    const move = bestMove(movable.holders, input)
    if (move === undefined) continue
    placements.push(placementOf(movable, move))
    loads.move(peerId, move.to, movable.sizeBytes)
    leftBytes -= movable.sizeBytes
  }
  return placements
}

/**
 * Counts the extents and bytes that new holders still have to fetch, including those for repairs.
 * Holders that are not responding are ignored.
 */
export function movingNow(
  groups: readonly ExtentGroup[],
  members: ReadonlyMap<string, CopyMember>,
): { extents: number; sizeBytes: number } {
  const isFetching = ({ peerId, state }: GroupHolder) =>
    state === 'pending' && members.get(peerId)?.answers === true
  const moving = groups.filter(({ holders }) => holders.some(isFetching))
  return {
    extents: moving.reduce((sum, { extents }) => sum + extents, 0),
    sizeBytes: moving.reduce(
      (sum, { sizeBytes, needed }) => sum + sizeBytes / Math.max(1, needed),
      0,
    ),
  }
}

/**
 * Checks whether a group of extents is in a steady state: every full-time holder is responding, is
 * allowed to keep its copy, and has confirmed a complete copy.
 */
export function isSettled(
  { holders }: ExtentGroup,
  members: ReadonlyMap<string, CopyMember>,
): boolean {
  const isOnSpare = ({ peerId, isSpare }: GroupHolder) =>
    isSpare && members.get(peerId)?.kind === 'part-time'
  if (hasRepeatedNode(holders.flatMap((each) => (isOnSpare(each) ? [] : each.peerId)))) return false
  return holders.every(({ peerId, state, isComplete }) => {
    const { answers, keeps, kind } = members.get(peerId) ?? {}
    // Extra copies on part-time nodes do not count towards redundancy and are not moved.
    if (kind === 'part-time') return true
    return answers && keeps && state === 'confirmed' && isComplete
  })
}

interface MoveInput {
  members: ReadonlyMap<string, CopyMember>
  loads: Loads
  sizeBytes: number
  tolerance: number
  /**
   * If set, only copies on this node are moved, and the destination does not have to be emptier.
   */
  only?: string
}

function bestMove(
  holders: readonly GroupHolder[],
  { members, loads, sizeBytes, tolerance, only }: MoveInput,
): Move | undefined {
  const nodes = holders.flatMap(({ peerId }) => members.get(peerId) ?? [])
  const inZone = (zone: string) => nodes.filter((each) => each.zone === zone).length
  const receivers = [...members.values()]
    .filter((each) => each.takes && each.freeBytes > sizeBytes && !nodes.includes(each))
    .sort((a, b) => loads.of(a.peerId) - loads.of(b.peerId))
    .slice(0, RECEIVERS_MAX)
  let best: Move | undefined
  for (const from of nodes) {
    if (only !== undefined && from.peerId !== only) continue
    for (const to of receivers) {
      const isSameZone = from.zone === to.zone
      // A move must never reduce the number of zones that have a copy.
      if (!isSameZone && inZone(to.zone) >= inZone(from.zone)) continue
      const isSafer = !isSameZone && nodes.length > 1 && inZone(from.zone) === nodes.length
      const difference = loads.of(from.peerId) - loads.of(to.peerId)
      // Without this check, a large extent could move back and forth between two nodes.
      const isEmptier = loads.of(to.peerId, sizeBytes) < loads.of(from.peerId)
      if (only === undefined && !isSafer && !isEmptier) continue
      const gain = difference + (isSafer ? 1 : 0)
      if (gain > (best?.gain ?? tolerance)) {
        best = { from: from.peerId, to: to.peerId, gain }
      }
    }
  }
  return best
}
