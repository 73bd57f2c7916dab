/** The leader's background maintenance of the state: expiry, pruning and policy inheritance. */
export { folderPolicyWorker } from './folder-policy-worker.js'
export { bindAll, grantBinder } from './grant-binder.js'
export { namespaceJanitor } from './janitor.js'
export type { LeaderWorkerComponents } from './leader-worker.js'
export { leaderWorker } from './leader-worker.js'
export { sessionSweeper } from './session-sweeper.js'
export { tokenSweeper } from './token-sweeper.js'
