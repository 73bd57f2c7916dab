/**
 * Chooses the disks that hold an extent. All functions are pure: the same disks, scheme and key
 * always give the same result.
 *
 * Goals: shards are on different disks, nodes and zones as far as the cluster allows. Larger and
 * emptier disks get more shards. Each node shares its extents with many others, so that all of them
 * can help with recovery after a failure.
 *
 * Non-goals: knowing which nodes are online (callers omit the offline ones), and moving existing
 * extents.
 *
 * @example
 * const layout = layoutOf(disks, { shards: 3, needed: 1 }) // once, while the disks stay the same
 * const holders = place(layout, extent).map(({ node }) => node) // for each new extent
 */
export {
  headroomOf,
  isLowOnSpace,
  shortfallOf,
  spaceToRewrite,
  tightPauseMs,
} from './headroom.js'
export { type Layout, layoutOf } from './layout.js'
export type { Disk, Scheme } from './limits.js'
export { place, placeMore } from './place.js'
export {
  type NodePressure,
  type PlacedBytes,
  pressureOf,
  sharesOf,
  watermarksOf,
} from './pressure.js'
export { hasSpace, usableBytes, writableBytes } from './usable.js'
