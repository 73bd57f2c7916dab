/**
 * The one way in: stores the bytes of files on their holders, for every protocol.
 *
 * Goals: a commit that returns is durable on enough nodes. An interrupted write changes nothing.
 * No node needs room for the whole file.
 * Non-goals: what a path means (drive), copies that are lost later (healing).
 */
export { loadedRuns, withOwnBytes } from './blocks.js'
export { type Committed, putOne, type WrittenFile } from './commits.js'
export { SMALL_BYTES } from './extent-writer.js'
export { FileWriter } from './file-writer.js'
export type { ClusterNode } from './holder-choice.js'
export type { LocalPlacements, TransactionName } from './local-placements.js'
export { copiesOfContent, rewriteContent } from './rewrite-content.js'
export { rewriter } from './rewriter.js'
export { SharedChange } from './shared-change.js'
export { isEnded, leaseNameOf, PUT_PURPOSE } from './transaction.js'
export { checkCopies, copiesOfPut, type WantedCopies } from './wanted-copies.js'
export { repeatIfGone, Write, type WriteInit, Writes } from './write.js'
