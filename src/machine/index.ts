/**
 * Lets one machine survive the loss of any one disk, by running one member of the cluster for each disk.
 *
 * Goals: people see one node with several disks. A missing or hung disk never blocks the others.
 * Non-goals: any redundancy of its own; copies, erasure coding, healing and votes are those of the cluster.
 * See docs/internals/machines.md.
 */
export { memberDirOf, missingDisk, watchOwnDisk } from './disk-folder.js'
export { type ProtectedDisk, prepareRestore } from './disk-list.js'
export type { MemberMessage } from './member-process.js'
export { ProtectedDisks } from './protected-disks.js'
