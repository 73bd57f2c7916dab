/** The replicated state machine: keys, drafts, sessions, stores and snapshots. It knows no command, the table is passed in. */
export { isRefusal, refusedBy } from './apply.js'
export {
  type Caller,
  type CallerOptions,
  type CallerRights,
  type Credential,
  callerKey,
  decodeCaller,
  encodeCaller,
} from './caller.js'
export {
  commandNumberOf,
  decodeExpired,
  decodeExpireSessions,
  decodeOpenedSession,
  decodeOutcome,
  decodeProposal,
  decodeProposeRequest,
  encodeEntry,
  encodeExpired,
  encodeExpireSessions,
  encodeMark,
  encodeOpenedSession,
  encodeProposal,
  encodeProposeRequest,
  type Outcome,
  type Proposal,
  type ProposeTarget,
  type Refused,
  refusal,
  SESSIONS,
} from './codec.js'
export {
  type Actor,
  type AnyHandler,
  type ApplyContext,
  type CommandHandler,
  defineCommand,
  NO_ACTOR,
  type Proposer,
} from './command.js'
export { COMMAND_NUMBERS } from './command-numbers.js'
export { Draft } from './draft.js'
export { type EpochPosition, epochPosition, generationOf, hasPassed } from './epochs.js'
export {
  checkKnownLevel,
  FIRST_LEVEL,
  programLevel,
  raiseLevel,
  readFeatureLevel,
  requiredLevel,
  usableFeatureLevel,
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
  readU32,
  readU64,
  showKey,
  textOfKey,
} from './keys.js'
export { LevelStateStore } from './level-state-store.js'
export {
  type AppliedListener,
  type MachineComponents,
  type MachineInit,
  MetadataMachine,
} from './machine.js'
export { MARK_KEY } from './mark.js'
export {
  checkLayout,
  PackedReader,
  PackedWriter,
  packed,
  packedBriefly,
  readMessage,
  readRecord,
  textBytesMax,
  unreadable,
} from './packed.js'
export { RecordDraft, type Slot } from './record-draft.js'
export { outcomeKey, SESSION_TTL_MS, SESSION_WINDOW, sessionKey } from './session-rules.js'
export type { ExpireSessions, OpenSession } from './session-types.js'
export { latestSetBack, noteSetBack, putSetBack, type SetBack } from './set-backs.js'
export { StoredSnapshot } from './snapshot.js'
export { StateBuilder } from './state-builder.js'
export type {
  CursorRange,
  StateGeneration,
  StateStore,
  StoreSnapshot,
  StoreWrite,
} from './state-store.js'
export { encodeRecord, type RecordCodec, StateValue } from './state-value.js'
export { checkedValue } from './values.js'
export type { Getter, KeyRange, PageRange, Row, View } from './view.js'
