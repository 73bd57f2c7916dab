/**
 * The content ledger: the part of the replicated state that tracks each immutable file version and
 * where it is stored.
 *
 * A content record counts the entries that reference it, per policy. Its chunks belong either to a
 * single extent or to segments that each have their own extent. An extent's record specifies which
 * nodes must hold it. The namespace changes the ledger through `refer` and `unrefer`; holders and
 * the leader change extents through the commands in this folder.
 *
 * A policy belongs to the entry that references the content, and the ledger only counts the
 * references per policy. Higher layers interpret the policies and apply the strictest one.
 */
export type {
  ColdFault,
  ContentRecord,
  ExtentCoding,
  ExtentPlacement,
  ExtentRecord,
  Holder,
  LedgerPage,
  PlacedHolder,
  Policy,
  Segment,
  SizedContent,
  WrittenContent,
  WrittenExtent,
} from '../../wire/state/types.js'
export {
  endOfPage,
  isLedgerRolledBack,
  type LedgerPosition,
  latestLedgerPage,
  ledgerKeysSince,
} from './changes.js'
export {
  CONTENTS,
  EXTENTS,
  SEGMENTS,
} from './codec.js'
export {
  coldRuleOf,
  coldTotalsOf,
  hasColdContents,
  listVaults,
  needsLastUseTime,
  overflowVaultOf,
  VAULTS,
  VAULTS_KEY,
} from './cold.js'
export { contentCommand } from './commands/define.js'
export { checkWritten } from './commands/holders.js'
export { markIfIncomplete, markPurged, markSlices, replaceHolders } from './commands/placement.js'
export { checkPolicy } from './commands/policies.js'
export {
  changeReference,
  markCold,
  type NewReference,
  refer,
  referCopy,
  replaceStorage,
  unrefer,
} from './commands/refer.js'
export { CONTENT_COMMANDS } from './commands/table.js'
export { LedgerTransaction } from './commands/transaction.js'
export * from './extent-index.js'
export {
  copiesOn,
  hasBytes,
  hasRepeatedNode,
  isNamed,
  isOnlyPast,
  isOnlySegment,
  isPastPolicy,
  isPinPolicy,
  isSameFile,
  isSegment,
  isSegmentPolicy,
  joinedPages,
  lossesOfSlices,
  lossesToDestroy,
  mustConfirm,
  namedReferences,
  pastPolicy,
  pinPolicy,
  plainPolicy,
  referencesOf,
  regularHolders,
  segmentPolicy,
  sliceNumber,
  sparesAmong,
  storagePolicies,
  verifyingHolder,
} from './extents.js'
export { contentKey, contentOfKey, extentKey, segmentsKey, untidyFileOfKey } from './keys.js'
export {
  CHANGED_EXTENTS_MAX,
  CLAIMED_CONTENTS_MAX,
  COMMAND_EXTENTS_MAX,
  DEFAULT_COPIES,
  EXTENT_BYTES,
  SEGMENTS_MAX,
} from './limits.js'
export {
  contentsOfExtents,
  extentsPlacedOn,
  PlacementChanges,
  unconfirmedExtents,
} from './placements.js'
export {
  builtInPolicy,
  codeWanted,
  copiesWanted,
  describingName,
  failuresToleratedByPolicies,
  failuresToleratedByPolicy,
  failuresToleratedOn,
  isCodeWanted,
  isPublicPolicy,
  type PolicyLookup,
  policiesOf,
  policyNamed,
  policyUses,
  privateCounterpart,
  privateTwin,
  storedPolicies,
  unknownPolicy,
} from './policies.js'
export { isPurgeKey, PURGES, purgeKey, purgeOf, purges } from './purges.js'
export * from './reads.js'
export { coldBytesExceed, faultyColdContents, tierGroups } from './tiers.js'
export type * from './types.js'
