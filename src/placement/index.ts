/**
 * Chooses the disks that hold an extent. Pure: the same disks, scheme and key give the same answer.
 *
 * Goals: shards on different disks, nodes and zones as far as the cluster allows; larger and emptier disks get more;
 * each node shares its extents with many others, so that after a failure all of them help.
 * Non-goals: knowing which nodes are online (callers leave out the others), and moving extents that exist.
 *
 * @example
 * const layout = layoutOf(disks, { shards: 3, needed: 1 }) // once, while the disks stay the same
 * const holders = place(layout, extent).map(({ node }) => node) // for each new extent
 */
export { type Layout, layoutOf } from './layout.js'
export type { Disk, Scheme } from './limits.js'
export { place, placeMore } from './place.js'
export { marksOf, type NodePressure, type PlacedBytes, pressureOf, sharesOf } from './pressure.js'
export { usableBytes } from './usable.js'
