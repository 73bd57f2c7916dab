/**
 * Stores chunks on the disks of a node, and records why each chunk is kept (pins, placements,
 * leases).
 *
 * Goals: a chunk is durable once its barrier resolves. A crash, a full disk or a second process
 * causes no data loss. Corrupt records are detected, reported and stored again. Garbage collection
 * never blocks readers or writers, and returns the space to the file system.
 *
 * Non-goals: deciding what to keep (see sharing and healing), and communicating with peers.
 *
 * @example
 * const dir = await DataDir.open('/srv/dps', { create: true })
 * const disks = new Disks({ log }, { paths: dir.paths, ...limits })
 * await disks.start()
 * await disks.chunks.put([{ digest, kind: 'chunk', bytes }])
 * await disks.chunks.barrier()
 */
export * from './chunks/chunk-store.js'
export { LevelChunkStore, type LevelChunkStoreInit } from './chunks/level-chunk-store.js'
export { openSavedDisk } from './chunks/saved-disk.js'
export { DataDir, type DataDirPaths, MEMBER_FOLDER } from './data-dir/data-dir.js'
export { absentDisks, diskIdOf, relistDisks } from './data-dir/disk-list.js'
export {
  diskBytesOf,
  keptBack,
  releaseBallast,
  type SharedSpace,
  TIGHT_BYTES,
  unknownSizeError,
} from './data-dir/disk-space.js'
export { PROBE_FOLDER, probeFileSystem } from './data-dir/file-system-probe.js'
export type { Lease } from './lease.js'
export { type CorruptTables, watchCorruptTables } from './multi-disk/corrupt-tables.js'
export { DiskErrors } from './multi-disk/disk-errors.js'
export {
  type CheckedDisk,
  type DiskInfo,
  Disks,
  goneMeanwhile,
  type RetireOptions,
  type RetireProgress,
} from './multi-disk/disks.js'
export type { ChunkStoreView, DiskGroup, FreeSpaceQueue } from './multi-disk/joined-chunk-store.js'
export { type DriveLocation, isOnDriveOf, locationOf } from './multi-disk/physical-drives.js'
export type { PinProcessSettings } from './multi-disk/process-messages.js'
export { servePinStore } from './multi-disk/serve-store.js'
export { type MetaDb, openMeta } from './references/meta.js'
export {
  claimedBy,
  claimsOf,
  copyName,
  ENDED_AT,
  OWNER,
  type PinClaim,
} from './references/pin-claims.js'
export { References, wasInCluster } from './references/references.js'
export { openOrRepairMeta, type SavedRows } from './references/repair-meta.js'
export type { KeptRoot, Pin } from './references/roots.js'
export type { Sweep } from './references/sweep.js'
export type { Uncollected } from './references/uncollected.js'
export {
  addChunk,
  type ChunkTotals,
  type GroupOf,
  type UnreferencedChunk,
} from './references/unreferenced.js'
