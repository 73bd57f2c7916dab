/**
 * Describes the storage that a folder is on.
 *
 * Goals: sync and the store notice by one rule that a pool or a network share has lost a disk.
 * Non-goals: deciding what to do about it.
 */
export { type DiskLayout, hasLostPart } from './layout.js'
export { allMountPoints } from './mount-points.js'
export { branchPathsOf, mayHaveParts, readLayout, readLayoutSync } from './read-layout.js'
export { xattr } from './xattr.js'
