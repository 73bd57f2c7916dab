/**
 * Decides which spares (part-time nodes) hold an extent. Pure.
 *
 * Each spare that has room for everything gets everything. The others get only what no spare has yet, and one of them
 * is filled before the next one begins. A spare has a whole copy, or the data slices of an erasure coded extent.
 */
import { type ExtentGroup, type GroupHolder, regularHolders } from '../../metadata/index.js'
import type { CopyMember } from './members.js'

export interface SparesInput {
  members: ReadonlyMap<string, CopyMember>
  /** Those of {@link spareTakers} that have room for this extent. @default none */
  takers?: readonly SpareTaker[] | undefined
}

export interface SpareTaker {
  peerId: string
  /** True if it has room for all that it is missing. */
  takesAll: boolean
  /** The size of the extents that still fit beside those that it has or must fetch. */
  roomBytes: number
}

/** With less free space, a spare can't finish what it is fetching. */
const FULL_BYTES = 8 * 2 ** 20

type Extent = Pick<ExtentGroup, 'holders' | 'needed'>

/** Whether a member alone can serve all files of an extent. */
export function isCompleteOn({ holders, needed }: Extent, peerId: string): boolean {
  const own = holders.filter((each) => each.peerId === peerId && hasAllBytes(each))
  return own.length >= Math.max(1, needed)
}

function hasAllBytes({ state, isComplete }: GroupHolder): boolean {
  return state !== 'pending' && isComplete
}

/** The size of the extents that a member can't serve alone. */
export function bytesMissingOn(groups: readonly ExtentGroup[], peerId: string): number {
  return sizeOf(groups.filter((each) => !isCompleteOn(each, peerId)))
}

/** Returns the spares that can get new extents, the most complete one first. */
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

/** A report is older than the latest confirmations, so the free space alone would promise too much. */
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

/** Whether a spare is fetching an extent. */
export function isFetching(groups: readonly ExtentGroup[], peerId: string): boolean {
  return groups.some((each) => isAmong(each.holders, peerId) && !isCompleteOn(each, peerId))
}

/**
 * Returns the peer ids of the spares that should hold a whole copy.
 *
 * @param holders all holders of the extent
 */
export function spareCopies(holders: readonly GroupHolder[], input: SparesInput): string[] {
  const { members } = input
  const isMoving = holders.some(({ state }) => state === 'leaving')
  const staying = holders.filter((holder) => {
    const { kind, answers, leaves, freeBytes = 0 } = members.get(holder.peerId) ?? {}
    if (kind !== 'part-time' || leaves) return false
    // Other holders leave only when all that stay have the bytes, so they must not wait for a spare that can't fetch them.
    const canFetch = answers && freeBytes >= FULL_BYTES
    return canFetch || hasAllBytes(holder) || (holder.state === 'confirmed' && !isMoving)
  })
  return withTakers(staying, input)
}

/** Returns the peer ids of the spares that should hold the data slices of an erasure coded extent. */
export function spareSlices(holders: readonly GroupHolder[], input: SparesInput): string[] {
  const { members } = input
  const isHealthy = regularHolders(holders).every(
    (each) => hasAllBytes(each) && members.get(each.peerId)?.answers === true,
  )
  const staying = holders.filter(({ peerId, isSpare, state }) => {
    const member = members.get(peerId)
    if (!isSpare || member === undefined) return false
    // A former spare may have the only slices that are left, for example after it has recovered the cluster.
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
