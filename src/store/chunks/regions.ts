/**
 * Counts the live and the dead bytes of each region of the log. The counts say where a reclaim should look, and show
 * whether the index has lost an entry.
 */
import { crc32 } from '../../base/index.js'
import type { Digest } from '../../content/index.js'
import { type Location, recordBytes } from './keys.js'

/**
 * Space is reclaimed in whole regions. One is as large as two tables, because clearing also rewrites the tables at
 * both edges.
 */
export const REGION_BYTES = 64 * 1024 * 1024

/** The bytes of one disk's records that begin in a region. Quarantined records are live. */
export interface RegionUse {
  liveBytes: number
  deadBytes: number
}

/**
 * The largest share of live bytes in each grade. Clearing a region of the first copies at most two bytes for each byte
 * gained. The second is worth it only on a disk that is nearly full.
 */
const LIVE_SHARES = [2 / 3, 0.9]
export const GRADE = { sparse: 0, holey: 1 } as const

export function regionOf(sequence: number): number {
  return Math.floor(sequence / REGION_BYTES)
}

/** Undefined if the region isn't worth clearing. */
export function gradeOf({ liveBytes, deadBytes }: RegionUse): number | undefined {
  const grade = LIVE_SHARES.findIndex((share) => liveBytes <= share * (liveBytes + deadBytes))
  return deadBytes === 0 || grade < 0 ? undefined : grade
}

interface PlacedRecord {
  digest: Digest
  at: Location
}

/** The checksum of a region is the sum of those of its live records, modulo 2^32. */
export function checksumOf({ digest, at }: PlacedRecord): number {
  return (crc32(digest) + at.dataCrc + at.sizeBytes + (at.sequence >>> 0)) >>> 0
}

/** Sums of changes, by region. */
export class RegionChanges extends Map<number, RegionUse> {
  readonly #sums = new Map<number, number>()

  /** The change of a region's checksum. */
  sumOf(region: number): number {
    return this.#sums.get(region) ?? 0
  }

  addToSum(region: number, change: number): void {
    this.#sums.set(region, (this.sumOf(region) + change) >>> 0)
  }

  add(region: number, { liveBytes, deadBytes }: RegionUse): void {
    const sum = this.get(region)
    if (sum === undefined) this.set(region, { liveBytes, deadBytes })
    else {
      sum.liveBytes += liveBytes
      sum.deadBytes += deadBytes
    }
  }

  stored(record: PlacedRecord): void {
    const { sequence, sizeBytes } = record.at
    this.add(regionOf(sequence), { liveBytes: recordBytes(sizeBytes), deadBytes: 0 })
    this.addToSum(regionOf(sequence), checksumOf(record))
  }

  freed(record: PlacedRecord): void {
    const { sequence, sizeBytes } = record.at
    const bytes = recordBytes(sizeBytes)
    this.add(regionOf(sequence), { liveBytes: -bytes, deadBytes: bytes })
    this.addToSum(regionOf(sequence), -checksumOf(record))
  }
}
