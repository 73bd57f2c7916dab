/**
 * Chooses extents that move from fuller nodes to emptier ones, for example after a node has joined. Pure.
 *
 * Only extents with all their copies move, and only a few at a time. The former holder keeps its copy until the new one
 * has confirmed the extent.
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
import type { LookInput } from './next-extents.js'

/** Nodes may differ by this share of their space before files move by themselves. */
export const TOLERANCE = 0.1
/** The most bytes and extents that move at the same time. More would delay users' requests. */
const MOVING_BYTES_MAX = 256 * 1024 * 1024
const MOVING_EXTENTS_MAX = 16
/** Only the emptiest nodes are considered. This limits the work in large clusters. */
const RECEIVERS_MAX = 32

/** How full each node is: the bytes placed on it, as a share of the space that it has for files. */
export class Loads {
  readonly #members: ReadonlyMap<string, CopyMember>
  readonly #placedBytes = new Map<string, number>()

  /** Free space isn't used, because a node frees what it has sent away only later. */
  constructor(members: ReadonlyMap<string, CopyMember>, groups: readonly ExtentGroup[]) {
    this.#members = members
    for (const group of groups) {
      const sizeBytes = group.sizeBytes / Math.max(1, group.needed)
      for (const { peerId, state } of group.holders) {
        if (state !== 'leaving') this.#add(peerId, sizeBytes)
      }
    }
  }

  /** @param moreBytes the load with this much in addition */
  of(peerId: string, moreBytes = 0): number {
    const { capacityBytes = 1 } = this.#members.get(peerId) ?? {}
    return ((this.#placedBytes.get(peerId) ?? 0) + moreBytes) / Math.max(1, capacityBytes)
  }

  move(from: string, to: string, sizeBytes: number): void {
    this.#add(from, -sizeBytes)
    this.#add(to, sizeBytes)
  }

  #add(peerId: string, bytes: number): void {
    this.#placedBytes.set(peerId, (this.#placedBytes.get(peerId) ?? 0) + bytes)
  }

  /** Bytes that are on nodes above the average, beyond the tolerance. */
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
  /** How much fuller the first node is, as a share of its space. 1 more if a zone has too many copies. */
  gain: number
}

/**
 * The next extents that move, the most useful moves first.
 *
 * @param tolerance the difference between two nodes up to which nothing moves
 */
export function nextMoves(
  { members, index, state }: LookInput,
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

/** Moves about this many bytes from one node to others, however full these are. At most as much as moves at a time. */
export function movesAwayFrom(
  peerId: string,
  sizeBytes: number,
  { members, index, state }: LookInput,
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

/** Counts the extents and bytes that new holders must still fetch, also for repairs. Holders that don't answer are left out. */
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

/** Whether all holders have everything and answer. */
export function isSettled(
  { holders }: ExtentGroup,
  members: ReadonlyMap<string, CopyMember>,
): boolean {
  const isOnSpare = ({ peerId, isSpare }: GroupHolder) =>
    isSpare && members.get(peerId)?.kind === 'part-time'
  if (hasRepeatedNode(holders.flatMap((each) => (isOnSpare(each) ? [] : each.peerId)))) return false
  return holders.every(({ peerId, state, isComplete }) => {
    const { answers, keeps, kind } = members.get(peerId) ?? {}
    // Extra copies don't count, and stay where they are.
    if (kind === 'part-time') return true
    return answers && keeps && state === 'confirmed' && isComplete
  })
}

interface MoveInput {
  members: ReadonlyMap<string, CopyMember>
  loads: Loads
  sizeBytes: number
  tolerance: number
  /** Only this node may lose a copy, and to any other one. */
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
      // The copies must never be in fewer zones than before.
      if (!isSameZone && inZone(to.zone) >= inZone(from.zone)) continue
      const isSafer = !isSameZone && nodes.length > 1 && inZone(from.zone) === nodes.length
      const difference = loads.of(from.peerId) - loads.of(to.peerId)
      // Otherwise a large extent could move back and forth.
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
