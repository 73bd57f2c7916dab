// @module-tag full
import { bundleSyncWorker } from '../bundle.js'
import { SYNC_BUGS } from '../sync/bugs.js'
import { findsBugs } from './search.js'

findsBugs('sync', { bugs: SYNC_BUGS, bundle: bundleSyncWorker, seedsMax: 5_000 })
