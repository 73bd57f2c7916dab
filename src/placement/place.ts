/**
 * Chooses disks by systematic sampling with unequal probabilities (Madow, "On the Theory of
 * Systematic Sampling, II", 1949).
 *
 * The disks are laid out on a line in random order, each as an interval whose length is its share.
 * Equally spaced sample points are placed on the line at a random offset, and the disks that they
 * hit receive the shards. Each disk therefore gets its share on average. No limit can be exceeded,
 * because no disk, node or zone is longer than its limit times the spacing.
 */
import type { Layout, Section } from './layout.js'
import type { Disk, Limits } from './limits.js'
import { randomOf } from './random.js'

interface Length {
  disk: Disk
  share: number
}

/**
 * Chooses the disks for a new extent, one per shard. Call it only once per extent: after the
 * cluster has changed it would choose different disks, and moving the data there would be
 * pointless.
 *
 * @param key an integer that seeds the random choice, for example the extent's number
 */
export function place({ shards, parts }: Layout, key: number): Disk[] {
  const random = randomOf(key)
  const line = inRandomOrder(parts, random)
  const distance = line.reduce((total, { share }) => total + share, 0) / shards
  const chosen: Disk[] = []
  let mark = random() * distance
  let end = 0
  for (const { disk, share } of line) {
    end += share
    for (; mark < end && chosen.length < shards; mark += distance) chosen.push(disk)
  }
  // Rounding can put the last sample point just past the end of the line, in which case the last
  // disk gets the shard.
  if (chosen.length < shards) chosen.push(line.findLast(({ share }) => share > 0)!.disk)
  return chosen
}

/**
 * Shuffles the disks, keeping those of each node and zone adjacent. Otherwise the sample points
 * could hit a node too often.
 */
function inRandomOrder(parts: readonly Section[], random: () => number): Length[] {
  const order = [...parts]
  for (let last = order.length - 1; last > 0; last--) {
    const other = Math.floor(random() * (last + 1))
    const moved = order[last]!
    order[last] = order[other]!
    order[other] = moved
  }
  return order.flatMap((part) => ('disk' in part ? part : inRandomOrder(part, random)))
}

type Place = Pick<Disk, 'id' | 'node' | 'zone'>

/**
 * Chooses disks for additional shards of an existing extent, for example after a node has been
 * lost.
 *
 * @param held the locations of the existing shards, whether or not those disks are in the layout
 * @returns one disk per missing shard, or fewer if no other node may take one
 */
export function placeMore(layout: Layout, held: readonly Place[], key: number): Disk[] {
  const { scheme, limits } = layout
  if (held.length >= scheme.shards) return []
  const random = randomOf(key)
  const all = [...held]
  const chosen: Disk[] = []
  const disks = inRandomOrder(layout.parts, random)
  while (all.length < scheme.shards) {
    const free = disks.filter(({ disk }) => allows(limits, all, disk))
    // If the zone limit rules out every disk, it is ignored, because the existing shards may be in
    // fewer zones than `place` would have chosen.
    const anyZone = { ...limits, perZone: scheme.shards }
    const open = free.length > 0 ? free : disks.filter(({ disk }) => allows(anyZone, all, disk))
    const next = byShare(open, random())
    if (next === undefined) break
    all.push(next)
    chosen.push(next)
  }
  return chosen
}

function allows({ perDisk, perNode, perZone }: Limits, held: readonly Place[], to: Disk): boolean {
  const count = (by: keyof Place) => held.filter((each) => each[by] === to[by]).length
  return count('id') < perDisk && count('node') < perNode && count('zone') < perZone
}

/** Chooses a disk with a probability proportional to its share. */
function byShare(disks: readonly Length[], random: number): Disk | undefined {
  let left = random * disks.reduce((total, { share }) => total + share, 0)
  for (const { disk, share } of disks) {
    left -= share
    if (left < 0) return disk
  }
  return disks.at(-1)?.disk
}
