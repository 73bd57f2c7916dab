import { CLOCK_TOLERANCE_MS, DpsError } from '../../base/index.js'
import type { Configuration } from '../../raft/index.js'
import type { StateMark } from './codec.js'
import { checkKnownLevel, FIRST_LEVEL } from './feature-level.js'
import { bytesOfKey, keyOf, PREFIX } from './keys.js'

export const MARK_KEY: Uint8Array = bytesOfKey(keyOf(PREFIX.meta, 'state'))

/** Returns the state mark for an empty state, to which no log entry has been applied. */
export function bootMark(configuration: Configuration): StateMark {
  return { level: FIRST_LEVEL, index: 0, term: 0, timeMs: 0, configuration }
}

/**
 * Checks that this program can read a state with the given mark.
 *
 * @throws UNIMPLEMENTED if the state was written by a newer program, or by a development build from
 *   before format 1
 */
export function checkLevel({ level }: StateMark): void {
  if (level < FIRST_LEVEL) {
    throw new DpsError(
      'UNIMPLEMENTED',
      'this state was written by a development build from before format 1',
    )
  }
  checkKnownLevel(level)
}

/**
 * Returns a copy of a state mark, advanced to the given index, term and time, and optionally with a
 * new Raft configuration.
 */
export function markAt(
  { level, configuration, unconfirmedMs = 0 }: StateMark,
  index: number,
  term: number,
  timeMs: number,
  changed = configuration,
): StateMark {
  const mark = { level, index, term, timeMs, configuration: changed }
  return unconfirmedMs > 0 ? { ...mark, unconfirmedMs } : mark
}

/**
 * Returns the time at which a command is applied. Different leaders' clocks may disagree, but the
 * state's time never goes backwards. If the state's time is ahead of the leader's, it stands still
 * until it is corrected, and timestamps from that period are marked as estimates.
 *
 * @param leaders the timestamp that the leader attached to the command
 * @param stateMs the time of the previous command, or 0 if this command is a time correction
 */
export function timeOfCommand(
  leaders: { timeMs: number; isTimeEstimated?: boolean | undefined },
  stateMs: number,
): { timeMs: number; isTimeEstimated: boolean } {
  const standsStill = stateMs > leaders.timeMs + CLOCK_TOLERANCE_MS
  return {
    timeMs: Math.max(stateMs, leaders.timeMs),
    isTimeEstimated: standsStill || leaders.isTimeEstimated === true,
  }
}
