/** The table of all commands, and the commands that concern the records of several folders. */
export { isAudited } from './audited.js'
export {
  CORRECTED_MAX,
  correctedRecord,
  DATED_RECORDS,
  Dates,
  readCorrection,
  type TimeCorrection,
  type TimeShift,
} from './correct-time.js'
export {
  type Command,
  type CommandOf,
  decodeResult,
  encodeCommand,
  handlerOf,
  type ResultOf,
  type WireCommand,
} from './table.js'
