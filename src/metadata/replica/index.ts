/**
 * One member's copy of the Raft log and the replicated state, along with the pages of its sealed
 * states.
 */
export { CHECKPOINT_DIRECTORY, restoreState } from './checkpoint-files.js'
export { CurrentReplica } from './current-replica.js'
export { PageStore, type SealedVersion } from './page-store.js'
export { Replica } from './replica.js'
export { isSealed } from './sealed-rows.js'
export type { RemotePageSource } from './state-fetcher.js'
export type { BlockSigner } from './state-sealer.js'
export { PAGES_DIRECTORY } from './stored-pages.js'
