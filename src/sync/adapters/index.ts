/**
 * Production implementations of the engine's ports, backed by the file system, a node's API and
 * LevelDB.
 */
export { ApiRemote, type SyncClient } from './api-remote.js'
export { PairDatabase } from './database.js'
export { FolderDisk } from './folder-disk.js'
export { FolderWatcher } from './folder-watcher.js'
