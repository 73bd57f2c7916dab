/**
 * Chooses disks by systematic sampling with unequal probabilities (Madow, "On the Theory of Systematic Sampling, II",
 * 1949). All disks lie on a line in random order, each as long as its share. A ruler with marks at equal distances
 * is put down at a random place, and the disks under its marks get the shards. So each disk gets its share on
 * average, and no limit can be exceeded, because no part is longer than its limit times the distance.
 */
import type { Layout, Section } from './layout.js'
import type { Disk, Limits } from './limits.js'
import { randomOf } from './random.js'

interface Length {
  disk: Disk
  share: number
}

/**
 * Chooses the disks for a new extent, one for each shard. Call it only once for an extent: after a change of the
 * cluster it would choose others, and moving everything there would be useless.
 *
 * @param key the seed of the random choice: an integer, for example the number of the extent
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
  // Because of rounding, the last mark can be just behind the end of the line. Then the last disk gets it.
  if (chosen.length < shards) chosen.push(line.findLast(({ share }) => share > 0)!.disk)
  return chosen
}

/** The disks of a part stay next to each other. Otherwise a ruler could hit a node too often. */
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
 * Chooses disks for further shards of an extent that exists, for example after the loss of a node.
 *
 * @param held where its other shards are, whether these disks are part of the layout or not
 * @returns as many disks as the extent lacks; fewer if no other node may take one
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
    // If the limit for zones leaves no disk, it is ignored. The existing shards may be in fewer zones than
    // `place` would have chosen.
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

/** Chooses a disk with a probability that follows its share. */
function byShare(disks: readonly Length[], random: number): Disk | undefined {
  let left = random * disks.reduce((total, { share }) => total + share, 0)
  for (const { disk, share } of disks) {
    left -= share
    if (left < 0) return disk
  }
  return disks.at(-1)?.disk
}
