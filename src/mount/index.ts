/**
 * Mounts the namespace as a local folder. The mount server speaks the kernel's FUSE protocol on
 * `/dev/fuse`, and is a client of the node.
 *
 * Goals: programs access the cluster's files with ordinary system calls. A stopped node or a
 * crashed mount server delays them for a limited time, but never blocks them forever.
 *
 * Non-goals: storing files (the node does that), and operating systems other than Linux.
 */

export {
  FUSE_FD,
  FUSE_READ_FD,
  READY_FD,
  RELOAD_EXIT_CODE,
  SUCCESSOR_VARIABLE,
  startKeeper,
} from './keeper.js'
export { listMounts, mountPointOf, SOURCE_PREFIX, unmount } from './mounts.js'
export { admitNode } from './node-link.js'
export { checkSuccessor, reloadMount } from './reload.js'
export { checkTakeover, serveMount } from './server.js'
export { claimSlot, pendingJournals, unmountAndSave } from './slots.js'
