/**
 * Orders the rewrites of a node with several disks, so that the fullest disk is relieved first.
 *
 * While such disks are converted to protected disks, each receives a slice of every extent but frees
 * only the extents that it held. In any other order, one of them could fill up halfway.
 */

/** The number of bytes that an extent has on each disk. */
export type Footprint<Disk> = ReadonlyMap<Disk, number>

/**
 * Returns the items in the order in which to rewrite them. Those on one disk keep their order, so
 * that whole regions of it become free.
 *
 * @param freeBytes the free space on each disk, including its garbage
 */
export function fullestFirst<Item extends { footprint: Footprint<Disk> }, Disk>(
  items: readonly Item[],
  freeBytes: ReadonlyMap<Disk, number>,
): Item[] {
  const free = new Map(freeBytes)
  const queues = new Map([...free.keys()].map((disk) => [disk, [] as Item[]]))
  const elsewhere: Item[] = []
  for (const item of items) {
    const [main] = [...item.footprint].sort(([, a], [, b]) => b - a)
    ;((main && queues.get(main[0])) ?? elsewhere).push(item)
  }
  const ordered: Item[] = []
  while (true) {
    const open = [...queues].filter(([, queue]) => queue.length > 0)
    const item = open.sort(([a], [b]) => free.get(a)! - free.get(b)!)[0]?.[1].shift()
    if (item === undefined) return [...ordered, ...elsewhere]
    ordered.push(item)
    for (const [disk, bytes] of item.footprint) free.set(disk, (free.get(disk) ?? 0) + bytes)
  }
}

/** Returns up to `count` evenly spaced items. */
export function sampleOf<T>(items: readonly T[], count: number): T[] {
  const length = Math.min(count, items.length)
  return Array.from({ length }, (_, at) => items[Math.floor(((at + 0.5) * items.length) / length)]!)
}
