/**
 * The ledger of contents: the replicated state's records about each content.
 *
 * A content counts the entries that refer to it, for each policy. Its bytes belong to extents, and the record of an
 * extent says which nodes must hold it. The namespace changes the ledger through `refer` and `unrefer`; holders and
 * the leader change extents with the commands of this module.
 *
 * A policy belongs to the entry that refers to a content. The ledger only counts the references for each
 * policy. Higher layers know what policies mean and apply the strictest one.
 */

export { CONTENTS, EXTENTS } from './codec.js'
export { canHold } from './commands/holders.js'
export type { ExtentPlacement } from './commands/place-extents.js'
export { checkPolicy } from './commands/policies.js'
export type { PlacedSlice } from './commands/slice-extent.js'
export {
  type ExtentGroup,
  ExtentIndex,
  type GroupHolder,
  groupHolder,
  lackingOf,
} from './extent-index.js'
export {
  extentCount,
  extentsOf,
  hasBytes,
  hasRepeatedNode,
  holderOn,
  isBasePolicy,
  isNumbered,
  isOnlyPast,
  isPastPolicy,
  isPinPolicy,
  isSameFile,
  isUnnumbered,
  keepingPolicies,
  lastToStay,
  lossesOfSlices,
  lossesToDestroy,
  partOf,
  pastPolicy,
  pinPolicy,
  plainPolicy,
  referencesOf,
  sliceNumber,
} from './extents.js'
export { contentKey, extentContentOf, extentKey } from './keys.js'
export {
  CHANGED_EXTENTS_MAX,
  CLAIMED_CONTENTS_MAX,
  DEFAULT_COPIES,
  EXTENT_BYTES,
  NUMBERED_CONTENTS_MAX,
} from './limits.js'
export { type PatchedParts, partsOf, patchedFiles, storedAs } from './patches.js'
export { contentsOfExtents, extentsPlacedOn, PlacementChanges } from './placements.js'
export {
  builtInPolicy,
  codeWanted,
  copiesWanted,
  isCodeWanted,
  marginOfPolicy,
  type PolicyLookup,
  policiesOf,
  policyNamed,
  policyUses,
  storedPolicies,
  unknownPolicy,
} from './policies.js'
export {
  contentOf,
  contentsPlacedOn,
  copiesCount,
  extentOf,
  holdersOf,
  isPlacedOn,
  isSlice,
  isSliced,
  pendingHoldersOf,
  sliceSourcesOf,
  unnumberedContents,
  unreadableExtents,
  wholeHoldersOf,
} from './reads.js'
export type {
  ContentRecord,
  ExtentCoding,
  ExtentNumber,
  ExtentRecord,
  FileId,
  Holder,
  NumberedContent,
  PlacedHolder,
  Policy,
} from './types.js'
