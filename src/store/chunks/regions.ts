/**
 * Tracks the live and dead bytes in each region of the log. The counters tell a reclaim which
 * regions to process, and reveal when the index has lost an entry.
 */
import { crc32 } from '../../base/index.js'
import type { Digest } from '../../content/index.js'
import { type Location, recordBytes } from './keys.js'

/**
 * Size, in bytes, of a region, the unit in which space is reclaimed. A region is as large as two
 * tables, because clearing it also rewrites the tables at both edges.
 */
export const REGION_BYTES = 64 * 1024 * 1024

/**
 * Total size of the live and dead records on one disk that start in a region. Quarantined records
 * count as live.
 */
export interface RegionUse {
  liveBytes: number
  deadBytes: number
}

/**
 * Maximum fraction of live bytes for each density grade of a region (see `GRADE`). Clearing a
 * `sparse` region copies at most two bytes per byte reclaimed. A `holey` region is worth clearing
 * only on a nearly full disk.
 */
const LIVE_SHARES = [2 / 3, 0.9]
export const GRADE = { sparse: 0, holey: 1 } as const

/** Returns the number of the region that contains a sequence number. */
export function regionOf(sequence: number): number {
  return Math.floor(sequence / REGION_BYTES)
}

/**
 * Returns a region's {@link GRADE} based on its fraction of live bytes, or undefined if the region
 * isn't worth clearing.
 */
export function gradeOf({ liveBytes, deadBytes }: RegionUse): number | undefined {
  const grade = LIVE_SHARES.findIndex((share) => liveBytes <= share * (liveBytes + deadBytes))
  return deadBytes === 0 || grade < 0 ? undefined : grade
}

interface PlacedRecord {
  digest: Digest
  at: Location
}

/**
 * Returns a record's contribution to its region's checksum, which is the sum over all live records,
 * modulo 2^32.
 */
export function checksumOf({ digest, at }: PlacedRecord): number {
  return (crc32(digest) + at.dataCrc + at.sizeBytes + (at.sequence >>> 0)) >>> 0
}

/** Accumulates changes to the byte counters and checksums, keyed by region. */
export class RegionChanges extends Map<number, RegionUse> {
  readonly #sums = new Map<number, number>()

  /** Returns the accumulated change to a region's checksum. */
  sumOf(region: number): number {
    return this.#sums.get(region) ?? 0
  }

  /** Adds `change` to the accumulated checksum delta of a region, modulo 2^32. */
  addToSum(region: number, change: number): void {
    this.#sums.set(region, (this.sumOf(region) + change) >>> 0)
  }

  /**
   * Adds to the accumulated deltas of a region's live and dead bytes. The values may be negative.
   */
  add(region: number, { liveBytes, deadBytes }: RegionUse): void {
    const sum = this.get(region)
    if (sum === undefined) this.set(region, { liveBytes, deadBytes })
    else {
      sum.liveBytes += liveBytes
      sum.deadBytes += deadBytes
    }
  }

  /** Counts a new live record in its region's live bytes and checksum. */
  stored(record: PlacedRecord): void {
    const { sequence, sizeBytes } = record.at
    this.add(regionOf(sequence), { liveBytes: recordBytes(sizeBytes), deadBytes: 0 })
    this.addToSum(regionOf(sequence), checksumOf(record))
  }

  /**
   * Moves a record from its region's live bytes to its dead bytes, and removes it from the
   * checksum.
   */
  freed(record: PlacedRecord): void {
    const { sequence, sizeBytes } = record.at
    const bytes = recordBytes(sizeBytes)
    this.add(regionOf(sequence), { liveBytes: -bytes, deadBytes: bytes })
    this.addToSum(regionOf(sequence), -checksumOf(record))
  }
}
