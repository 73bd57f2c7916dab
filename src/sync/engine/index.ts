/**
 * Scans both sides of a pair, executes plans and saves the tree. All I/O goes through the
 * interfaces in `ports.ts`.
 */
export { type PassOptions, type RescanOptions, SyncEngine, type SyncEngineInit } from './engine.js'
export { isPattern, PathFilter, STATE_FOLDER } from './filter.js'
export { FORMER_FILE } from './ignore-rules.js'
export {
  concurrentChangeError,
  INCOMING,
  isSameStamp,
  LocalFolder,
  MARKER,
  piecesOf,
  RECEIPTS,
  RESCUED,
  REVISION,
  reasonOf,
  STILL_OPEN,
  TRASH,
  trashTimeOf,
} from './local-folder.js'
export type * from './ports.js'
export type * from './report.js'
export { answerTo, needsPlanConfirmation } from './report.js'
