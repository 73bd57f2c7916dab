/**
 * Manages the sync pairs of one data directory: their settings and status files, one-off passes,
 * and continuous syncing.
 */
export { ActivityLog, type SyncActivity } from './activity-log.js'
export { checkResponsive } from './hung-folder.js'
export { claimFolder, releaseFolder } from './local-state.js'
export { Messenger } from './messenger.js'
export { PairFiles, type SyncPair } from './pair-files.js'
export { PairSync } from './pair-sync.js'
export { pairsWatcher } from './pairs-watcher.js'
export { servePair } from './serve-pair.js'
export { haltMessage, type SyncStatus } from './status.js'
export { SyncDaemon } from './sync-daemon.js'
export { TrashContents, type TrashedFile } from './trash-contents.js'
