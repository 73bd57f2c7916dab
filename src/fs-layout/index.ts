/**
 * Describes the storage that a folder is on.
 *
 * Goals: sync and the store use the same rule to detect that a pool or a network share has lost a
 * disk.
 *
 * Non-goals: deciding how to react to the loss.
 */
export { type DiskLayout, mayHaveLostDisk } from './layout.js'
export { allMountPoints } from './mount-points.js'
export { branchPathsOf, maySpanDisks, readLayout, readLayoutSync } from './read-layout.js'
export { xattr } from './xattr.js'
