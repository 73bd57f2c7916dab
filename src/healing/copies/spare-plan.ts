/**
 * Pure functions that decide which spares (part-time nodes) hold an extent.
 *
 * Every spare that has enough space for everything gets everything. Smaller spares get only the
 * extents that no spare has yet, and are filled one after another. A spare stores either a full
 * copy or the data slices of an erasure-coded extent.
 */
import { type ExtentGroup, type GroupHolder, regularHolders } from '../../metadata/index.js'
import type { CopyMember } from './members.js'

export interface SparesInput {
  members: ReadonlyMap<string, CopyMember>
  /**
   * The spares from {@link spareTakers} that have enough free space for this extent.
   * @default none
   */
  takers?: readonly SpareTaker[] | undefined
}

export interface SpareTaker {
  peerId: string
  /** True if the spare has enough free space for all the extents it is missing. */
  takesAll: boolean
  /**
   * Number of bytes still available on the spare, allowing for the extents it already has or is due
   * to fetch.
   */
  roomBytes: number
}

/**
 * Free space below which a spare counts as full, because it could not finish its current fetches.
 */
const FULL_BYTES = 8 * 2 ** 20

type Extent = Pick<ExtentGroup, 'holders' | 'needed'>

/** Checks whether a member can serve all files of an extent on its own. */
export function isCompleteOn({ holders, needed }: Extent, peerId: string): boolean {
  const own = holders.filter((each) => each.peerId === peerId && hasAllBytes(each))
  return own.length >= Math.max(1, needed)
}

function hasAllBytes({ state, isComplete }: GroupHolder): boolean {
  return state !== 'pending' && isComplete
}

/** Returns the total size of the extents that a member cannot serve on its own. */
export function bytesMissingOn(groups: readonly ExtentGroup[], peerId: string): number {
  return sizeOf(groups.filter((each) => !isCompleteOn(each, peerId)))
}

/** Returns the spares that can accept new extents, ordered from most to least complete. */
export function spareTakers(
  groups: readonly ExtentGroup[],
  members: SparesInput['members'],
): SpareTaker[] {
  return [...members.values()]
    .filter(({ kind, takes }) => kind === 'part-time' && takes)
    .map((member) => {
      const { peerId } = member
      const missingBytes = bytesMissingOn(groups, peerId)
      const roomBytes = roomOn(groups, member)
      const unplacedBytes = sizeOf(groups.filter(({ holders }) => !isAmong(holders, peerId)))
      return { peerId, missingBytes, roomBytes, takesAll: roomBytes >= unplacedBytes }
    })
    .filter(({ takesAll, roomBytes }) => takesAll || roomBytes > 0)
    .sort((a, b) => a.missingBytes - b.missingBytes)
}

/**
 * Estimates how many more bytes fit on a spare. The reported free space alone would be an
 * overestimate, because the report predates the latest confirmations.
 */
function roomOn(groups: readonly ExtentGroup[], member: CopyMember): number {
  const { peerId, freeBytes, usedBytes = Number.POSITIVE_INFINITY } = member
  const placed = groups.filter(({ holders }) => isAmong(holders, peerId))
  const pending = placed.filter(({ holders }) =>
    holders.some((each) => each.peerId === peerId && each.state === 'pending'),
  )
  return Math.min(freeBytes - sizeOf(pending), freeBytes + usedBytes - sizeOf(placed)) - FULL_BYTES
}

function isAmong(holders: readonly GroupHolder[], peerId: string): boolean {
  return holders.some((each) => each.peerId === peerId)
}

function sizeOf(groups: readonly ExtentGroup[]): number {
  return groups.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)
}

/** Checks whether a spare is still fetching any extent that is placed on it. */
export function isFetching(groups: readonly ExtentGroup[], peerId: string): boolean {
  return groups.some((each) => isAmong(each.holders, peerId) && !isCompleteOn(each, peerId))
}

/**
 * Returns the peer ids of the spares that should hold a full copy of an extent.
 *
 * @param holders all current holders of the extent
 */
export function spareCopies(holders: readonly GroupHolder[], input: SparesInput): string[] {
  const { members } = input
  const isMoving = holders.some(({ state }) => state === 'leaving')
  const staying = holders.filter((holder) => {
    const { kind, answers, leaves, freeBytes = 0 } = members.get(holder.peerId) ?? {}
    if (kind !== 'part-time' || leaves) return false
    // A spare that cannot fetch the data is dropped, because leaving holders are released only when
    // all remaining holders have it.
    const canFetch = answers && freeBytes >= FULL_BYTES
    return canFetch || hasAllBytes(holder) || (holder.state === 'confirmed' && !isMoving)
  })
  return withTakers(staying, input)
}

/**
 * Returns the peer ids of the spares that should hold the data slices of an erasure-coded extent.
 */
export function spareSlices(holders: readonly GroupHolder[], input: SparesInput): string[] {
  const { members } = input
  const isHealthy = regularHolders(holders).every(
    (each) => hasAllBytes(each) && members.get(each.peerId)?.answers === true,
  )
  const staying = holders.filter(({ peerId, isSpare, state }) => {
    const member = members.get(peerId)
    if (!isSpare || member === undefined) return false
    // A former spare may have the only remaining slices, for example after the cluster was
    // recovered from it.
    if (member.kind !== 'part-time' || member.leaves) return !isHealthy
    return state !== 'pending' || member.freeBytes >= FULL_BYTES
  })
  return withTakers(staying, input)
}

function withTakers(staying: readonly GroupHolder[], { takers = [] }: SparesInput): string[] {
  const complete = takers.filter(({ takesAll }) => takesAll)
  const added = staying.length + complete.length > 0 ? complete : takers.slice(0, 1)
  return [...new Set([...staying, ...added].map(({ peerId }) => peerId))]
}
