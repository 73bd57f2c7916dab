/** The pairs of one data directory: their settings and states in files, single passes, and syncing all the time. */
export { claimFolder, releaseFolder } from './local-state.js'
export { PairFiles, type SyncPair } from './pair-files.js'
export { PairSync } from './pair-sync.js'
export { pairsWatcher } from './pairs-watcher.js'
export { haltMessage, type SyncStatus } from './status.js'
export { SyncDaemon } from './sync-daemon.js'
