/** The records of the history: its signed blocks, its key, and how long past states are kept. */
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
