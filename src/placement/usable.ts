/** Calculates how many bytes of files fit on disks. Pure. */
import { type Disk, grouped, limitsOf, type Scheme, sum } from './limits.js'

const BISECTIONS = 60

/**
 * Returns the size of the files that fit on these disks if all of them are stored in the same way. A disk that is full
 * is left out, and the others take the rest, as long as there are enough of them.
 *
 * @returns 0 if there are too few nodes for an erasure code. Of whole copies there can be fewer
 */
export function usableBytes(disks: readonly Disk[], scheme: Scheme): number {
  const { needed } = scheme
  const nodes = grouped(disks, 'node').length
  const shards = needed === 1 ? Math.min(scheme.shards, nodes) : scheme.shards
  if (nodes === 0 || nodes < shards) return 0
  const { perDisk, perNode, perZone } = limitsOf(disks, scheme, shards)
  /** The space for shards if the largest disks had this size, because a disk gets few shards of each file. */
  const spaceWith = (shardBytes: number) =>
    sum(grouped(disks, 'zone'), (zone) => {
      const nodes = sum(grouped(zone, 'node'), (node) => {
        const free = sum(node, ({ freeBytes }) => Math.min(freeBytes, perDisk * shardBytes))
        return Math.min(free, perNode * shardBytes)
      })
      return Math.min(nodes, perZone * shardBytes)
    })
  // Looks for the largest size of one shard of all files together.
  let low = 0
  let high = sum(disks, ({ freeBytes }) => freeBytes) / shards
  for (let i = 0; i < BISECTIONS; i++) {
    const middle = (low + high) / 2
    if (spaceWith(middle) >= shards * middle) low = middle
    else high = middle
  }
  return Math.floor(Math.round(low) * needed)
}
