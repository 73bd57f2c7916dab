/**
 * Lets a single machine survive the loss of any one disk, by running one cluster member per disk.
 *
 * Goals: the user sees one node with several disks. A missing or hung disk never blocks the others.
 *
 * Non-goals: a separate redundancy mechanism. Replication, erasure coding, healing and voting are
 * all done by the cluster.
 *
 * See docs/internals/healing.md#protected-disks.
 */
export type { CapacityChange } from './capacity.js'
export { machineOfFolder, memberDirOf, missingDisk, watchOwnDisk } from './disk-folder.js'
export { type ProtectedDisk, prepareRestore, readDiskList } from './disk-list.js'
export {
  type DiskConnection,
  type DiskResult,
  type FanOutCall,
  fanOut,
  fanOutStream,
  isUnreadable,
} from './fan-out.js'
export type { MemberMessage } from './member-process.js'
export { PinStores } from './pin-stores.js'
export { ProtectedDisks } from './protected-disks.js'
