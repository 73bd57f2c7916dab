/**
 * The replicated state machine: keys, transactions, sessions, stores and snapshots. It does not depend on
 * the application's commands; the command table is passed in.
 */
export type {
  Caller,
  Outcome,
  Proposal,
  Proposer,
  SetBack,
} from '../../wire/state/types.js'
export { isRefusal, refusedBy } from './apply.js'
export * from './caller.js'
export {
  decodeOutcome,
  decodeProposal,
  decodeProposeRequest,
  decodeSnapshotHead,
  encodeEntry,
  encodeMark,
  encodeProposal,
  encodeProposeRequest,
  type ProposeTarget,
  refusal,
  SESSIONS,
  tagOfEntry,
} from './codec.js'
export type { CommandDefinition } from './command.js'
export {
  type Actor,
  type AnyHandler,
  type ApplyContext,
  type CommandHandler,
  defineCommand,
  NO_ACTOR,
} from './command.js'
export type { AuditDescription } from './deed.js'
export { durationText, lifetimeText, limitText, withValues } from './deed.js'
export {
  type EpochPosition,
  epochPosition,
  generationOf,
  hasPassedIndexAndEpoch,
  isBeforeOldestEpoch,
  isInHistory,
  lastCommonIndex,
} from './epochs.js'
export {
  checkKnownLevel,
  LEVEL_KEY,
  programLevel,
  raiseLevel,
  readFeatureLevel,
  requiredLevel,
  usableFeatureLevel,
  WRITABLE_LEVEL,
} from './feature-level.js'
export { type Change, ChangeFeed, type FeedPage, type FeedPosition } from './feed.js'
export {
  bytesOfKey,
  compareKeys,
  type KeyPart,
  type KeyText,
  keyAfter,
  keyOf,
  PREFIX,
  prefixEnd,
  rangeOf,
  readU64,
  STATE_RANGE,
  showKey,
  textOfKey,
} from './keys.js'
export { CORRUPT_STATE_DIRECTORY, LevelStateStore } from './level-state-store.js'
export { type AppliedListener, AppliedListeners } from './listeners.js'
export * from './machine.js'
export { bootMark, MARK_KEY } from './mark.js'
export { RecordTransaction, type Slot } from './record-transaction.js'
export { latestRollback, noteSetBack, putRollback } from './rollbacks.js'
export { outcomeKey, SESSION_TTL_MS, SESSION_WINDOW, sessionKey } from './session-rules.js'
export { StoredSnapshot } from './snapshot.js'
export { decodePiece, PIECE_BYTES_MAX } from './snapshot-pieces.js'
export { StateBuilder } from './state-builder.js'
export type { RecordCodec } from './state-codec.js'
export { decodeState, encodeState, recordCodec } from './state-codec.js'
export { stateError } from './state-errors.js'
export type {
  CursorRange,
  StateGeneration,
  StateStore,
  StoreSnapshot,
  StoreWrite,
} from './state-store.js'
export { StateTransaction } from './state-transaction.js'
export { StateValue } from './state-value.js'
export { CORRUPT_STATE_HINT, checkedValue, storeWrite, withChecksum } from './values.js'
export type { Getter, KeyRange, PageRange, Row, View } from './view.js'
