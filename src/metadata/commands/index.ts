/** The table of all commands, plus the commands that touch the records of several modules. */

export type { TimeCorrection } from '../../wire/state/types.js'
export {
  CORRECTED_MAX,
  correctedRecord,
  DATED_RECORDS,
  readCorrection,
  type TimeShift,
  TimestampCorrector,
} from './correct-time.js'
export {
  type Command,
  type CommandOf,
  decodeResult,
  encodeCommand,
  handlerOf,
  isAudited,
  type ResultOf,
  versionAt,
  type WireCommand,
} from './table.js'
