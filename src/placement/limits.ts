/** Limits the number of shards of one extent on the same disk, on the same node, and in the same zone. */

export interface Disk {
  id: string
  /** Peer id of the node that has the disk. */
  node: string
  /** Nodes without a zone are in the zone ''. */
  zone: string
  freeBytes: number
  capacityBytes: number
}

/**
 * The number of shards of an extent, and how many of them are needed to read it. Whole copies are shards with
 * `needed` 1.
 */
export interface Scheme {
  /** The number of copies, or of data and parity shards together. */
  shards: number
  /** The number of shards from which the extent can be read. */
  needed: number
  /** Spreads the shards evenly over this many zones. */
  zones?: number
}

export interface Limits {
  perDisk: number
  perNode: number
  perZone: number
}

/**
 * The strictest limits with which these disks can take all shards of an extent.
 *
 * A zone may get as many shards as the extent can lose. Spreading them evenly over unequal zones would leave much of
 * the space unused. If there are too few zones, disks or nodes, a limit is raised, that of the zones first.
 *
 * @param shards the number that these disks will get. It may be less than the scheme says.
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

export function grouped(disks: readonly Disk[], by: 'zone' | 'node'): Disk[][] {
  const groups = new Map<string, Disk[]>()
  for (const disk of disks) {
    const group = groups.get(disk[by])
    if (group === undefined) groups.set(disk[by], [disk])
    else group.push(disk)
  }
  return [...groups.values()]
}

export function sum<T>(items: readonly T[], value: (item: T) => number): number {
  return items.reduce((total, item) => total + value(item), 0)
}
