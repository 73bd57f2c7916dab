/** The table of all commands, and the commands that concern the records of several folders. */

export type { TimeCorrection } from '../../wire/state/types.js'
export {
  CORRECTED_MAX,
  correctedRecord,
  DATED_RECORDS,
  Dates,
  readCorrection,
  type TimeShift,
} from './correct-time.js'
export {
  type Command,
  type CommandOf,
  decodeResult,
  encodeCommand,
  handlerOf,
  isAudited,
  type ResultOf,
  type WireCommand,
} from './table.js'
