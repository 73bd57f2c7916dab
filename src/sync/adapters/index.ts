/** The ports of the engine for real: the file system, the API of a node, and LevelDB. */
export { ApiRemote, type SyncClient } from './api-remote.js'
export { PairDatabase } from './database.js'
export { FolderDisk } from './folder-disk.js'
export { FolderWatcher } from './folder-watcher.js'
