/** Computes each disk's share: the average number of shards per extent that it receives. */
import { type Disk, grouped, type Limits, limitsOf, type Scheme, sum } from './limits.js'

/**
 * A single disk, or a group whose members must stay adjacent during sampling: the nodes of a zone
 * or the disks of a node.
 */
export type Section = { readonly disk: Disk; readonly share: number } | readonly Section[]

/** The average number of shards per extent that each disk receives, grouped by zone and node. */
export interface Layout {
  readonly scheme: Scheme
  /**
   * Number of shards that a new extent gets. It may be lower than `scheme.shards`, because a node
   * never gets two full copies.
   */
  readonly shards: number
  readonly limits: Limits
  readonly parts: readonly Section[]
}

/**
 * A level of the failure-domain hierarchy (the cluster, a zone, a node or a disk). `limit` is the
 * maximum number of shards of one extent that it may receive.
 */
type Tree = { limit: number; disk: Disk } | { limit: number; parts: readonly Tree[] }

/**
 * Computes the disk shares that `place` uses for each extent. Recompute them when the free space
 * has changed significantly.
 *
 * @param disks the disks that may receive new shards. Full disks are filtered out.
 * @returns undefined if no disk has free space
 */
export function layoutOf(disks: readonly Disk[], scheme: Scheme): Layout | undefined {
  const usable = disks.filter(({ freeBytes }) => freeBytes > 0)
  if (usable.length === 0) return undefined
  const nodes = grouped(usable, 'node').length
  const shards = scheme.needed === 1 ? Math.min(scheme.shards, nodes) : scheme.shards
  const limits = limitsOf(usable, scheme, shards)
  const zones = grouped(usable, 'zone').map((zone) => ({
    limit: limits.perZone,
    parts: grouped(zone, 'node').map((node) => ({
      limit: limits.perNode,
      parts: node.map((disk) => ({ limit: limits.perDisk, disk })),
    })),
  }))
  return { scheme, shards, limits, parts: [share({ limit: shards, parts: zones }, shards)] }
}

/**
 * Returns the weight of a disk: the geometric mean of its free space and capacity. Capacity alone
 * would fill small disks too early. Free space alone would send nearly everything to a new disk, so
 * the other disks would share few extents with each other.
 */
function weightOf({ freeBytes, capacityBytes }: Disk): number {
  return Math.sqrt(freeBytes * Math.max(freeBytes, capacityBytes))
}

/**
 * Number of bisection steps in `share`. Each step halves the range of the exponent, so this is
 * enough for any weights.
 */
const BISECTIONS = 80

/**
 * Distributes `shards` among the disks of a tree in proportion to their weights, without exceeding
 * any subtree's limit.
 */
function share(tree: Tree, shards: number): Section {
  if ('disk' in tree) return { disk: tree.disk, share: shards }
  // Each disk gets its weight divided by a common divisor, unless the disk, its node or its zone
  // reaches a limit.
  let low = 1e-9
  let high = 1e18
  for (let i = 0; i < BISECTIONS; i++) {
    const divisor = Math.sqrt(low * high)
    if (sum(tree.parts, (part) => shareAt(part, divisor)) >= shards) low = divisor
    else high = divisor
  }
  const parts = tree.parts.map((part) => share(part, shareAt(part, low)))
  return parts.length === 1 ? parts[0]! : parts
}

function shareAt(tree: Tree, divisor: number): number {
  const wanted =
    'disk' in tree
      ? weightOf(tree.disk) / divisor
      : sum(tree.parts, (part) => shareAt(part, divisor))
  return Math.min(tree.limit, wanted)
}
