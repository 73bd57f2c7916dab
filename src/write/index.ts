/**
 * The single write path: stores file data on its holders, for every protocol.
 *
 * Guarantees: once a commit returns, the data is durable on enough nodes. An interrupted write
 * changes nothing. No node needs enough free space for the whole file.
 *
 * This module does not interpret paths (see drive) or replace copies that are lost later (see
 * healing).
 */
export { loadedRuns, withOwnBytes } from './blocks.js'
export type { WrittenFile } from './commits.js'
export { deadBytesOn } from './compaction.js'
export { SMALL_BYTES } from './extent-writer.js'
export { FileWriter } from './file-writer.js'
export type { ClusterNode } from './holder-choice.js'
export {
  BUNDLE_ENTRIES,
  bundleBytes,
  isEntryRejected,
  type SmallPut,
  type SmallPutResult,
} from './intake.js'
export type { LocalPlacements, TransactionName } from './local-placements.js'
export { moveContents, moveOffSegments } from './move-contents.js'
export { type Committed, putOne } from './put-command.js'
export { copiesOfContent, rewriteContent } from './rewrite-content.js'
export { isStranded, needsRewrite } from './rewrite-plan.js'
export { type Rewriter, rewriter } from './rewriter.js'
export { SharedChange } from './shared-change.js'
export { SmallSink } from './small-sink.js'
export { isTransactionClosed, leaseNameOf, PUT_PURPOSE } from './transaction.js'
export { checkCopies, copiesOfPut, type WantedCopies } from './wanted-copies.js'
export { repeatIfGone, Write, type WriteInit, Writes } from './write.js'
