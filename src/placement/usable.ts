/** Pure functions that compute how many bytes of files fit on a set of disks. */
import { type Disk, grouped, limitsOf, type Scheme, sum } from './limits.js'

const BISECTIONS = 60
/** Free space, in bytes, below which a disk is full: a single chunk may not fit. */
const FULL_BYTES = 4 * 2 ** 20
/** Free space, in bytes, below which not even the small files that still fit are counted. */
const NEGLIGIBLE_BYTES = 2 ** 20

/** Checks whether a disk has enough free space to be worth choosing. */
export function hasSpace({ freeBytes }: Pick<Disk, 'freeBytes'>): boolean {
  return freeBytes >= FULL_BYTES
}

/**
 * Returns the total size of the files that puts can still store. It exceeds {@link usableBytes} while
 * too few disks have space for the scheme, because files then get fewer or full copies.
 *
 * @param fallback the number of full copies that files get instead, and the fewest that will do
 */
export function writableBytes(
  disks: readonly Disk[],
  scheme: Scheme,
  fallback: { copies: number; copiesMin: number },
): number {
  const preferred = disks.filter(hasSpace)
  // A put turns to the nearly full disks if there are too few others.
  const able =
    grouped(preferred, 'node').length >= Math.max(1, fallback.copiesMin)
      ? preferred
      : disks.filter(({ freeBytes }) => freeBytes >= NEGLIGIBLE_BYTES)
  const nodes = grouped(able, 'node').length
  if (nodes < fallback.copiesMin) return 0
  return usableBytes(able, nodes >= scheme.shards ? scheme : { needed: 1, shards: fallback.copies })
}

/**
 * Returns the total size of the files that fit on the given disks if all are stored with the same
 * scheme. Once a disk is full, the others take the rest, as long as enough of them remain.
 *
 * @returns 0 if there are too few nodes for an erasure code. With full copies, the number of copies
 *   is reduced instead.
 */
export function usableBytes(disks: readonly Disk[], scheme: Scheme): number {
  const { needed } = scheme
  const nodes = grouped(disks, 'node').length
  const shards = needed === 1 ? Math.min(scheme.shards, nodes) : scheme.shards
  if (nodes === 0 || nodes < shards) return 0
  const { perDisk, perNode, perZone } = limitsOf(disks, scheme, shards)
  /**
   * Returns the space usable for shards, given that one shard of every file adds up to
   * `shardBytes`. The contribution of large disks is capped, because a disk gets only a few shards
   * of each file.
   */
  const spaceWith = (shardBytes: number) =>
    sum(grouped(disks, 'zone'), (zone) => {
      const nodes = sum(grouped(zone, 'node'), (node) => {
        const free = sum(node, ({ freeBytes }) => Math.min(freeBytes, perDisk * shardBytes))
        return Math.min(free, perNode * shardBytes)
      })
      return Math.min(nodes, perZone * shardBytes)
    })
  // Binary search for the largest possible total size of one shard of every file.
  let low = 0
  let high = sum(disks, ({ freeBytes }) => freeBytes) / shards
  for (let i = 0; i < BISECTIONS; i++) {
    const middle = (low + high) / 2
    if (spaceWith(middle) >= shards * middle) low = middle
    else high = middle
  }
  return Math.floor(Math.round(low) * needed)
}
