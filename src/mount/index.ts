/**
 * The namespace as a folder of this machine: speaks the kernel's FUSE protocol on `/dev/fuse`, and is a client
 * of the node.
 *
 * Goals: programs find the files that the cluster has, with the usual calls; a stopped node or a crashed server
 * delays them for a limited time, and never blocks them for ever.
 * Non-goals: keeping files (the node does); other systems than Linux.
 */

export {
  FUSE_FD,
  FUSE_READ_FD,
  READY_FD,
  SUCCESSOR_VARIABLE,
  startKeeper,
} from './keeper.js'
export { listMounts, SOURCE_PREFIX, unmount } from './mounts.js'
export { serveMount } from './server.js'
