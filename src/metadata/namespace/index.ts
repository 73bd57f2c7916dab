/**
 * The namespace: the directory tree that maps paths to file content, along with past versions,
 * quotas and pins.
 */

export type {
  Attributes,
  BucketPolicy,
  ChangeNote,
  CopyItem,
  EntryChange,
  EntryName,
  NamespaceEntry,
  NewSegment,
  NotedEntry,
  PastVersion,
  Place,
  PublicAccess,
  PublicAction,
  PublicGrant,
  PutContent,
  PutItem,
  RestoreItem,
} from '../../wire/state/types.js'
export { basisOf } from './basis.js'
export {
  bucketIsNotFolder,
  DRAFT_SUFFIX,
  isBucketName,
  isForS3Only,
  isUploadPath,
  nameOfS3Bucket,
  namesInPath,
  pathOfNames,
  S3_LOCK_ATTRIBUTE,
  S3_SETTINGS_ATTRIBUTE,
  S3_VERSIONS_ATTRIBUTE,
  s3BucketName,
  withBucket,
} from './bucket-names.js'
export {
  changeNotes,
  identityOf,
  lastIrreversible,
  NOTES,
} from './change-notes.js'
export {
  DIRECTORIES,
  ENTRIES,
  PAST_VERSIONS,
  POSITIONS,
  TOTALS,
  TRANSACTIONS,
  withoutPublicMark,
} from './codec.js'
export { sourceIdAt } from './commands/bring-back.js'
export { keepDirectory } from './commands/implicit-directories.js'
export { onlyChange, putItemBytesMax } from './commands/items.js'
export { isListed } from './commands/markers.js'
export { spanOf } from './commands/past.js'
export { withdrawalOf } from './commands/public-access.js'
export { lockedContent, PURGE_ITEMS_MAX } from './commands/purge.js'
export { NAMESPACE_COMMANDS } from './commands/table.js'
export { UsageTransaction } from './commands/usage-transaction.js'
export { withUserAttribute } from './commands/user-attributes.js'
export { ADDED_SEGMENTS_MAX } from './commands/written.js'
export { FileTrail } from './file-trail.js'
export {
  DEFAULT_POLICY,
  folderPolicies,
  folderPolicy,
  inheritsPolicy,
  ownPolicy,
  SAME_POLICY,
} from './folder-policies.js'
export { FolderSizes } from './folder-sizes.js'
export {
  keptAttributes,
  OWNER_IF_NEW,
  resolveAttributes,
  unsetAttributes,
} from './inheritance.js'
export {
  ALL_ENTRIES,
  BUCKET_ENTRIES,
  detachedKey,
  directoryKey,
  entryDirectoryOf,
  entryNameOf,
  entryRange,
  expiryKey,
  isExpiryKey,
  numberOfKey,
  PAST_VERSIONS_RANGE,
  pastIdKey,
  pastNameKey,
  pastVersionKey,
  positionKey,
  readExpiryKey,
  TOTALS_KEY,
  transactionKey,
} from './keys.js'
export {
  CLOSE_TRANSACTIONS_MAX,
  COPY_ITEMS_MAX,
  EXPIRED_MAX,
  NAME_BYTES_MAX,
  PAST_VERSIONS_MAX,
  PRUNE_NAMES_MAX,
  PUT_BYTES_MAX,
  PUT_ITEMS_MAX,
  TARGET_BYTES_MAX,
  TEMPORARY_VERSIONS_MAX,
  TRANSACTION_TTL_MS_MAX,
  UNDO_AUTHOR,
} from './limits.js'
export { isLockedEntry, LOCK_MODES, lockedObject } from './object-lock.js'
export * from './past-versions.js'
export * from './path-policies.js'
export { joinPath, namesOfPath, pathsOf, placeOf, plainPath } from './paths.js'
export { clusterPinOf, clusterPins } from './pins.js'
export {
  GRANTS_MAX,
  isGranted,
  listPublicAccess,
  NO_PUBLIC_ACCESS,
  PUBLIC_ACTIONS,
  patternsOf,
  publicAccessKey,
  publicAccessOf,
} from './public-access.js'
export { PutBatch } from './put-batch.js'
export {
  BUDGETS,
  FILES_BUDGET,
  limitOf,
  PAST_BUDGET,
  type QuotaInfo,
  quotaExceeded,
  quotas,
  quotasAbove,
  UPLOADS_BUDGET,
  usedOf,
} from './quotas.js'
export {
  changedFolders,
  checkVersion,
  currentPathOf,
  detachedDirectories,
  type EntryInfo,
  entryIn,
  expiredEntries,
  fileAt,
  infoOf,
  listEntries,
  namesOf,
  namespaceTotals,
  namespaceTree,
  pathAt,
  pathsWithPolicy,
  policyAt,
  statEntry,
  transactionOf,
  transactions,
  walkEntries,
} from './reads.js'
export {
  DETACHED,
  idOf,
  lastChangeOf,
  pastVersionOf,
  positionOf,
  readDirectory,
  readEntry,
  readTotals,
} from './records.js'
export {
  changeInScope,
  commonPaths,
  isInScope,
  isShown,
  leadsToScope,
  movedOutOfScope,
  type Scope,
  type ScopeOptions,
} from './scope.js'
export {
  type EntryFilter,
  entriesInScope,
  filesWith,
  fileWithId,
  filterEntries,
  newestFiles,
  searchEntries,
} from './search.js'
export type { NumberedVersion } from './types.js'
export {
  type DirectoryId,
  type Expected,
  type FileEntry,
  type NamespaceId,
  type PutFile,
  ROOT_DIRECTORY,
} from './types.js'
export { UndoWindows, undoWindows } from './undo-windows.js'
export { chargedFolders, usageOf } from './usage.js'
export {
  endOf,
  isKeptVersion,
  isOnlyMarker,
  isVersioned,
  type Versioning,
  versioningOf,
} from './versioning.js'
export { spotAt } from './walk.js'
