// @module-tag full
import { bundleFilesWorker } from '../bundle.js'
import { FILES_BUGS } from '../files/bugs.js'
import { findsBugs } from './search.js'

findsBugs('files', { bugs: FILES_BUGS, bundle: bundleFilesWorker, seedsMax: 1_000 })
