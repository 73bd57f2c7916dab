// @module-tag full
import { bundleVaultsWorker } from '../bundle.js'
import { VAULTS_BUGS } from '../vaults/bugs.js'
import { findsBugs } from './search.js'

findsBugs('vaults', { bugs: VAULTS_BUGS, bundle: bundleVaultsWorker, seedsMax: 400 })
