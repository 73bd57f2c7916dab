/**
 * The history's records in the replicated state: its signed blocks, its encryption key and its
 * retention settings.
 */
export type { Retention } from '../../wire/state/types.js'
export { blockAt, blocksBelow, lastHeight, noteAt, type SignedBlock } from './blocks.js'
export { HISTORY_KEY_KEY, historyKeyId } from './commands/set-history-key.js'
export { checkLock } from './commands/set-retention.js'
export { HISTORY_COMMANDS } from './commands/table.js'
export {
  DEFAULT_RETENTION,
  isRetained,
  lockedBlocks,
  RETAINED,
  RETAINED_KEY,
  RETENTION,
  RETENTION_KEY,
  type RetentionRule,
  releasedBlocks,
  retainedBlocks,
  retainedUntilMs,
  retentionOf,
  type Span,
  sealedStates,
} from './retention.js'
export * from './seal.js'
