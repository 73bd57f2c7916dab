import { CLOCK_TOLERANCE_MS, DpsError } from '../../base/index.js'
import type { Configuration } from '../../raft/index.js'
import type { StateMark } from './codec.js'
import { checkKnownLevel, FIRST_LEVEL } from './feature-level.js'
import { bytesOfKey, keyOf, PREFIX } from './keys.js'

export const MARK_KEY: Uint8Array = bytesOfKey(keyOf(PREFIX.meta, 'state'))

/** The mark of a state before its first entry. */
export function bootMark(configuration: Configuration): StateMark {
  return { level: FIRST_LEVEL, index: 0, term: 0, timeMs: 0, configuration }
}

/** @throws UNIMPLEMENTED if a newer program or a development build from before format 1 wrote the state */
export function checkLevel({ level }: StateMark): void {
  if (level < FIRST_LEVEL) {
    throw new DpsError('UNIMPLEMENTED', 'a development build from before format 1 wrote this state')
  }
  checkKnownLevel(level)
}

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
 * The clocks of leaders differ, but the state's time doesn't go back. So it stands still while it waits for a
 * correction, and a date from this time is only an estimate.
 *
 * @param leaders the time that the leader has written beside the command
 * @param stateMs the time of the command before it. 0 for a correction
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
