/** Background work of the leader on the state: expiry, pruning, inherited policies. */
export { FolderPolicyWorker } from './folder-policy-worker.js'
export { NamespaceJanitor } from './janitor.js'
export { SessionSweeper } from './session-sweeper.js'
export { TokenSweeper } from './token-sweeper.js'
