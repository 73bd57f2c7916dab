/**
 * Pure functions that decide when and how the bytes of removed files are reclaimed. They stay in the
 * slices of a coded extent, or in a segment, until the rest of it is rewritten. See
 * docs/internals/healing.md#compaction.
 */
import {
  type ExtentGroup,
  type ExtentRecord,
  extentWith,
  regularHolders,
  type Segment,
  type View,
} from '../metadata/index.js'
import type { InPlace } from './wanted-copies.js'

/**
 * The fraction of a disk's reserve that a rewrite may use if it frees nothing, and if it frees
 * everything. A rewrite that frees more may use more, so that it can still run when less rewarding
 * ones have taken their share.
 */
const RESERVE_SHARE = { least: 0.25, most: 0.5 }
/** Number of steps in which extents are ranked by their dead bytes. */
const YIELD_STEPS = 4

/** Returns the peer ids of an extent's regular holders, sorted and without duplicates. */
export function peersOf({ holders }: Pick<ExtentRecord | ExtentGroup, 'holders'>): string[] {
  return [...new Set(regularHolders<Holder>(holders).map(({ peerId }) => peerId))].sort()
}

type Holder = ExtentRecord['holders'][number] | ExtentGroup['holders'][number]

/**
 * Returns the permission to rewrite a coded extent on its full holders, or undefined if they would
 * end up with more data than before.
 *
 * @param needed the number of shards from which the new form is read: 1 for full copies
 */
export function inPlaceOf(record: ExtentRecord, needed: number): InPlace | undefined {
  const { coding, sizeBytes } = record
  if (coding === undefined) return undefined
  const freedShare = 1 - sizeBytes / needed / (coding.sizeBytes / coding.needed)
  return freedShare >= 0 ? inPlace(peersOf(record), freedShare) : undefined
}

/** Returns the permission to rewrite mostly unused segments on their full holders. */
export function inPlaceOfSegments(view: View, segments: readonly Segment[]): InPlace {
  const holders = segments.flatMap(({ fileId }) => extentWith(view, fileId) ?? []).flatMap(peersOf)
  const usedPercent = Math.max(...segments.map((segment) => segment.usedPercent))
  return inPlace([...new Set(holders)], 1 - usedPercent / 100)
}

function inPlace(holders: readonly string[], freedShare: number): InPlace {
  const { least, most } = RESERVE_SHARE
  return { holders, reserveShare: least + (most - least) * freedShare }
}

/**
 * Ranks an extent by the share of its bytes that a compaction would free; higher is better. The rank
 * is coarse, so that neighbours stay together and whole regions of a disk become free.
 */
export function yieldOf({ coding, sizeBytes }: ExtentRecord): number {
  return coding === undefined
    ? 0
    : Math.floor(YIELD_STEPS * (1 - sizeBytes / coding.sizeBytes)) || 0
}

/**
 * Returns the bytes of removed files that some members store in the slices of these groups. A group
 * with too few slices doesn't count, because it can't be compacted.
 */
export function deadBytesOn(
  groups: readonly ExtentGroup[],
  isMeant: (peerId: string) => boolean,
): number {
  let bytes = 0
  for (const { deadBytes = 0, needed, holders } of groups) {
    if (deadBytes === 0 || storedBy(regularHolders(holders), () => true) < needed) continue
    bytes += (deadBytes / needed) * storedBy(holders, isMeant)
  }
  return Math.floor(bytes)
}

/** Returns the bytes that some members store in these segments, and that their file doesn't use. */
export function unusedBytesOn(
  view: View,
  segments: readonly Segment[],
  isMeant: (peerId: string) => boolean,
): number {
  let bytes = 0
  for (const { fileId, sizeBytes, usedPercent } of segments) {
    const { holders = [], coding } = extentWith(view, fileId) ?? {}
    const shardBytes = sizeBytes / (coding?.needed ?? 1)
    bytes += shardBytes * (1 - usedPercent / 100) * storedBy(holders, isMeant)
  }
  return Math.floor(bytes)
}

/** Counts the copies or slices that some members have received. */
function storedBy(holders: readonly Holder[], isMeant: (peerId: string) => boolean): number {
  return holders.filter(({ peerId, state }) => state !== 'pending' && isMeant(peerId)).length
}
