/** The cluster lifecycle: creating, joining, leaving and recovering a cluster. */
export { AutomaticJoin } from './automatic-join.js'
export { Cluster } from './cluster.js'
export { DeviceContacts } from './device-contacts.js'
export { DeviceNotes, type WatchedDevice } from './device-notes.js'
export { Drills } from './drills.js'
export {
  type FormerState,
  keepAside,
  markReviewed,
  markUnreviewed,
  unreviewedStates,
} from './kept-states.js'
export {
  inspectMembership,
  type MembershipFacts,
  type OtherMember,
  savedMembership,
} from './membership-facts.js'
export { membershipWorker } from './membership-worker.js'
export { NoTransport } from './no-transport.js'
export { filesMissingFrom } from './only-copies.js'
export { asObserved, recordsWithoutLeader } from './presence.js'
export { lineageOfNotes } from './rebuild.js'
export {
  isNearlyFull,
  NodeReports,
  type OwnReport,
  type Restoring,
  UNKNOWN_SPACE,
} from './reports.js'
export { RollbackDetector } from './rollback-detector.js'
export { readSavedMetadata, type SavedMetadata, type SavedState } from './saved-metadata.js'
export {
  changeTimeText,
  REVOCATIONS_TEXT,
  type TakeoverLoss,
  takeoverLossText,
} from './takeover-losses.js'
export { isLaterPosition, planTakeover, titlesOf } from './takeover-plan.js'
