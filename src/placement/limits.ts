/**
 * Computes how many shards of one extent may be on the same disk, on the same node, and in the same
 * zone.
 */

export interface Disk {
  id: string
  /** Peer id of the node that the disk belongs to. */
  node: string
  /** Zone of the disk's node, or an empty string if it has none. */
  zone: string
  freeBytes: number
  capacityBytes: number
}

/**
 * A redundancy scheme: how many shards an extent has, and how many of them are needed to read it.
 * Full copies are shards with a `needed` of 1.
 */
export interface Scheme {
  /** Number of copies, or total number of data and parity shards. */
  shards: number
  /** Number of shards needed to read the extent. */
  needed: number
  /** Number of zones over which the shards are spread evenly. */
  zones?: number
}

export interface Limits {
  perDisk: number
  perNode: number
  perZone: number
}

/**
 * Returns the strictest limits under which the given disks can hold all shards of an extent.
 *
 * A zone may get as many shards as the extent can afford to lose, because spreading them evenly
 * over unequal zones would leave much of the space unused. If there are too few zones, disks or
 * nodes, the limits are relaxed, starting with the zone limit.
 *
 * @param shards the number of shards that these disks will receive, which may be lower than in the
 *   scheme
 */
export function limitsOf(disks: readonly Disk[], scheme: Scheme, shards: number): Limits {
  const zones = grouped(disks, 'zone').map((zone) => grouped(zone, 'node').map((of) => of.length))
  const nodes = zones.flat().length
  const takes = ({ perDisk, perNode, perZone }: Limits) => {
    const takesZone = (zone: number[]) =>
      Math.min(
        perZone,
        sum(zone, (count) => Math.min(perNode, count * perDisk)),
      )
    return sum(zones, takesZone) >= shards
  }
  const evenly = Math.ceil(scheme.shards / zones.length)
  const lowest = zones.length === 1 ? evenly : Math.max(scheme.shards - scheme.needed, evenly)
  const zoneMin = scheme.zones === undefined ? lowest : Math.ceil(scheme.shards / scheme.zones)
  for (let perNode = Math.ceil(shards / nodes); perNode < shards; perNode++) {
    const diskMin = Math.min(perNode, Math.ceil(shards / disks.length))
    for (let perDisk = diskMin; perDisk <= perNode; perDisk++) {
      for (let perZone = zoneMin; perZone <= scheme.shards; perZone++) {
        const limits = { perDisk, perNode, perZone }
        if (takes(limits)) return limits
      }
    }
  }
  return { perDisk: shards, perNode: shards, perZone: scheme.shards }
}

/** Groups disks by zone or by node, preserving their order. */
export function grouped(disks: readonly Disk[], by: 'zone' | 'node'): Disk[][] {
  const groups = new Map<string, Disk[]>()
  for (const disk of disks) {
    const group = groups.get(disk[by])
    if (group === undefined) groups.set(disk[by], [disk])
    else group.push(disk)
  }
  return [...groups.values()]
}

/** Returns the sum of `value` over all items. */
export function sum<T>(items: readonly T[], value: (item: T) => number): number {
  return items.reduce((total, item) => total + value(item), 0)
}
