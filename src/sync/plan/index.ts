/** The base, local and remote trees of a pair, and the planner that compares them. Does no I/O. */
export { correct, isTransfer, recordAction, type SyncAction, wantedEntry } from './actions.js'
export { isEarlierState, mayBeEarlierState } from './earlier.js'
export {
  changed,
  type EarlierState,
  type InodeNumber,
  isSameContent,
  newEntry,
  otherSide,
  SIDES,
  type Side,
  type SyncEntry,
  SyncItem,
  withExecutable,
} from './entry.js'
export {
  IGNORE_FILE,
  interimPrefix,
  isCopyBy,
  isInterimName,
  originalName,
  withoutInterimNames,
} from './names.js'
export { type PlanRules, planSync, type SyncPlan } from './planner.js'
export { type AskedLoss, isKnown, SyncTree } from './tree.js'
