/**
 * The metadata authority: the state that the members of a cluster agree on.
 *
 * Goals: one table lists every command that can change the state, and each command is a pure function that
 * gives the same result on every replica. A retried command applies once. Reads are linearizable unless the
 * caller asks for a stale one. Any member accepts any command.
 *
 * Non-goals: how the members reach agreement (see raft), and where the bytes of files are (see files).
 *
 * @example
 * const { session } = await authority.execute({ type: 'openSession' })
 * const view = await authority.read()
 * const bytes = view.get(keyOf(PREFIX.meta, 'cluster'))?.bytes
 * for await (const rows of view.range({ ...rangeOf(PREFIX.entries, folder), limit: 1000 })) show(rows)
 */
export { AuthorityStore } from './access/authority.js'
export { AccessDirectory } from './access/directory.js'
export { TOKENS_REMOVED_MAX } from './access/limits.js'
export { TokenSweeper } from './access/token-sweeper.js'
export {
  type AccessToken,
  type CertificateAuthority,
  type Passkey,
  type PasswordHash,
  ROLES,
  SHARE_KINDS,
  type ShareKind,
  type User,
  type UserRole,
} from './access/types.js'
export {
  Authority,
  type AuthorityInit,
  type AuthorityReplica,
  type ExecuteOptions,
  isLeading,
} from './authority/authority.js'
export type { AuthorityClient } from './authority/authority-on-demand.js'
export { CurrentReplica } from './authority/current-replica.js'
export { QuorumContact } from './authority/quorum-contact.js'
export { Replica } from './authority/replica.js'
export { type Change, ChangeFeed, type FeedPage, type FeedPosition } from './changes/feed.js'
export { AutomaticJoin } from './cluster/automatic-join.js'
export { CLUSTER_METHOD } from './cluster/calls.js'
export { Cluster } from './cluster/cluster.js'
export {
  kindOf,
  type MachineReport,
  type NodeReport,
  REPORTED_DISKS_MAX,
  REPORTED_LINKS_MAX,
  REPORTED_PATH_CHARS_MAX,
  type SpaceUse,
} from './cluster/codec.js'
export { Drills } from './cluster/drills.js'
export { ClusterMembers } from './cluster/members.js'
export { MembershipWorker } from './cluster/membership-worker.js'
export { NoTransport } from './cluster/no-transport.js'
export { ClusterClient, ClusterServer, type Peers } from './cluster/peers.js'
export { recordsWithoutLeader } from './cluster/presence.js'
export { listNodes, readCluster, readNode } from './cluster/records.js'
export {
  isNearlyFull,
  NodeReports,
  nearlyFullBytes,
  type OwnReport,
  UNKNOWN_SPACE,
} from './cluster/reports.js'
export { readSavedMetadata, type SavedMetadata } from './cluster/saved-metadata.js'
export type * from './cluster/types.js'
export { CONTENTS, EXTENTS } from './contents/codec.js'
export type { ExtentPlacement } from './contents/commands/place-extents.js'
export { checkPolicy } from './contents/commands/policies.js'
export {
  type ExtentGroup,
  ExtentIndex,
  type GroupHolder,
  groupHolder,
  lackingOf,
} from './contents/extent-index.js'
export {
  copiesOn,
  hasBytes,
  hasRepeatedNode,
  holderOn,
  isNamed,
  isOnlyPast,
  isOnlySegment,
  isSameFile,
  isSegmentPolicy,
  keepingPolicies,
  lastToStay,
  lossesOfSlices,
  lossesToDestroy,
  referencesOf,
  segmentPolicy,
  sliceNumber,
} from './contents/extents.js'
export { contentKey, contentOfKey, extentKey } from './contents/keys.js'
export {
  CHANGED_EXTENTS_MAX,
  CLAIMED_CONTENTS_MAX,
  DEFAULT_COPIES,
  EXTENT_BYTES,
  SEGMENTS_MAX,
} from './contents/limits.js'
export { contentsOfExtents, extentsPlacedOn, PlacementChanges } from './contents/placements.js'
export {
  builtInPolicy,
  codeWanted,
  copiesWanted,
  failuresToleratedByPolicy,
  isCodeWanted,
  type PolicyLookup,
  policiesOf,
  policyNamed,
  policyUses,
  storedPolicies,
  unknownPolicy,
} from './contents/policies.js'
export {
  contentOf,
  contentsPlacedOn,
  copiesCount,
  extentOf,
  extentWith,
  firstStoredAs,
  holdersOf,
  isPlacedOn,
  isSlice,
  pendingHoldersOf,
  segmentedFiles,
  segmentsOf,
  sliceSourcesOf,
  storedAs,
  unreadableExtents,
} from './contents/reads.js'
export type {
  ContentRecord,
  ExtentCoding,
  ExtentNumber,
  ExtentRecord,
  FileId,
  Holder,
  PlacedHolder,
  Policy,
  Segment,
  SizedContent,
  WrittenContent,
  WrittenExtent,
} from './contents/types.js'
export type { SignedBlock } from './history/blocks.js'
export { type CosignedBlock, Cosigner } from './history/cosigner.js'
export { type ContentSource, checkExported, fileIdsOf, lastSealed } from './history/export.js'
export { History } from './history/history.js'
export { type ContentUse, KeptFiles } from './history/kept-files.js'
export { keyOfWords, wordsOfKey } from './history/key-words.js'
export { MemberKeys } from './history/member-keys.js'
export { PageCalls } from './history/page-calls.js'
export { PastView } from './history/past-view.js'
export { isPurgeKey, purgeOf, purges } from './history/purges.js'
export { retentionOf } from './history/retention.js'
export { SealSchedule } from './history/seal-schedule.js'
export { type SealedFiles, sealedAmong, sealedBelow } from './history/sealed-files.js'
export type { BlockSigner } from './history/state-sealer.js'
export { PAGES_DIRECTORY } from './history/stored-pages.js'
export { fileLocksKey } from './locks/codec.js'
export type { LockAction } from './locks/commands/set-lock.js'
export { lockedFiles, lockSessionOf, locksOf } from './locks/reads.js'
export { conflictOf } from './locks/rules.js'
export {
  END as END_OF_FILE,
  type FileLock,
  type LockedFile,
  type LockKind,
  type LockRange,
} from './locks/types.js'
export { refusal } from './machine/codec.js'
export type { Command, CommandOf, ResultOf } from './machine/commands.js'
export { usableFeatureLevel } from './machine/feature-level.js'
export { type KeyText, rangeOf } from './machine/keys.js'
export { LevelStateStore } from './machine/level-state-store.js'
export { type AppliedListener, type MachineInit, MetadataMachine } from './machine/machine.js'
export { MemoryStateStore } from './machine/memory-state-store.js'
export type {
  CursorRange,
  StateGeneration,
  StateStore,
  StoreSnapshot,
  StoreWrite,
} from './machine/state-store.js'
export type { Getter, KeyRange, PageRange, Row, View } from './machine/view.js'
export {
  isForS3Only,
  nameOfS3Bucket,
  namesInPath,
  pathOfNames,
  S3_LOCK_ATTRIBUTE,
  S3_SETTINGS_ATTRIBUTE,
  S3_UPLOADS_FOLDER,
  S3_VERSIONS_ATTRIBUTE,
  s3BucketName,
} from './namespace/bucket-names.js'
export {
  type ChangeNote,
  changeNotes,
  identityOf,
  lastIrreversible,
  type NotedEntry,
} from './namespace/change-notes.js'
export type { CopyItem } from './namespace/commands/copy.js'
export type { SetPublicAccessCommand } from './namespace/commands/public-access.js'
export { onlyChange, putItemBytesMax } from './namespace/commands/put-codec.js'
export { readDirectory } from './namespace/commands/records.js'
export type { RestoreItem } from './namespace/commands/restore.js'
export { withUserAttribute } from './namespace/commands/user-attributes.js'
export type { NewSegment } from './namespace/commands/written.js'
export { FileTrail } from './namespace/file-trail.js'
export {
  DEFAULT_POLICY,
  ownPolicy,
  SAME_POLICY,
} from './namespace/folder-policies.js'
export { FolderPolicyWorker } from './namespace/folder-policy-worker.js'
export { FolderSizes } from './namespace/folder-sizes.js'
export { importNamespace, namesOfPath } from './namespace/import.js'
export { NamespaceJanitor } from './namespace/janitor.js'
export { changedNames } from './namespace/keys.js'
export {
  COPY_ITEMS_MAX,
  PAST_VERSIONS_MAX,
  PUT_BYTES_MAX,
  PUT_ITEMS_MAX,
  UNDO_AUTHOR,
} from './namespace/limits.js'
export { LOCK_MODES } from './namespace/object-lock.js'
export {
  historyUntilMs,
  isOnlyForHistory,
  mayDropEarly,
  type NumberedVersion,
  type PastSpace,
  pastNames,
  pastSpace,
  pastVersionOf,
  pastVersions,
  versionsAround,
  versionsAt,
} from './namespace/past-versions.js'
export {
  hasPath,
  hasPublicFiles,
  isPrivate,
  isPublic,
  nearestFolder,
  policyOf,
  policyOfNew,
} from './namespace/path-policies.js'
export { joinPath, pathsOf, placeOf, plainPath } from './namespace/paths.js'
export { clusterPinOf, clusterPins } from './namespace/pins.js'
export {
  type BucketPolicy,
  GRANTS_MAX,
  isGranted,
  listPublicAccess,
  NO_PUBLIC_ACCESS,
  PUBLIC_ACTIONS,
  type PublicAccess,
  type PublicAction,
  type PublicGrant,
  patternsOf,
  publicAccessOf,
  touchesPublicAccess,
  uploadUseOf,
} from './namespace/public-access.js'
export { QuotaWorker } from './namespace/quota-worker.js'
export { folderFull, leastRoom, quotas } from './namespace/quotas.js'
export {
  checkVersion,
  currentPathOf,
  type EntryInfo,
  entryIn,
  fileAt,
  listEntries,
  namespaceTotals,
  pathAt,
  pathsWithPolicy,
  policyAt,
  statEntry,
  uploadOf,
  uploads,
  walkEntries,
} from './namespace/reads.js'
export { filesWith, newestFiles, searchEntries } from './namespace/search.js'
export {
  type Attributes,
  type DirectoryId,
  type EntryChange,
  type Expected,
  type NamespaceTotals,
  type Place,
  type PutContent,
  type PutFile,
  type PutItem,
  ROOT_DIRECTORY,
} from './namespace/types.js'
export { UndoWindows, undoWindows } from './namespace/undo-windows.js'
export { isKeptVersion, isOnlyMarker, isVersioned, versioningOf } from './namespace/versioning.js'
export { S3Keys, type S3KeyWithSecret } from './s3/keys.js'
export { SessionSweeper } from './sessions/sweeper.js'
export { ClusterClock, type SavedClock, timeFactsOf } from './time/cluster-clock.js'
export { savedClockOf, TimeKeeper } from './time/time-keeper.js'
