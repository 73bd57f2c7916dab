/**
 * The `setRetention` and `countRunning` commands, which control how long sealed states are retained
 * and locked. This module is pure.
 */

import { DpsError } from '../../../base/index.js'
import * as wire from '../../../wire/state/messages.js'
import type { Retention, SetRetention } from '../../../wire/state/types.js'
import { defineCommand, durationText } from '../../state-machine/index.js'
import {
  RETAINED,
  RETAINED_KEY,
  RETENTION,
  RETENTION_KEY,
  type RetentionRule,
  retainedBlocks,
  retentionOf,
  STATES_MAX,
  statesOf,
} from '../retention.js'

const KEPT_MS_MAX = 100 * 365 * 24 * 3600_000
/** The name of each retention period in error messages. */
const PERIODS = {
  allMs: 'all states',
  hourlyMs: 'hourly states',
  dailyMs: 'daily states',
  weeklyMs: 'weekly states',
  monthlyMs: 'monthly states',
} as const
const RULE = Object.keys(PERIODS) as (keyof RetentionRule)[]

/**
 * The command that sets how long sealed states are retained and locked.
 *
 * @throws FAILED_PRECONDITION if the change would weaken the lock
 */
export const setRetention = defineCommand({
  type: 'setRetention',
  tag: 124,
  request: wire.SetRetention,
  audit: ({ allMs, hourlyMs, dailyMs, weeklyMs, monthlyMs, lockMs }) => ({
    subject: [
      `all ${durationText(allMs)}`,
      `hourly ${durationText(hourlyMs)}`,
      `daily ${durationText(dailyMs)}`,
      `weekly ${durationText(weeklyMs)}`,
      `monthly ${durationText(monthlyMs)}`,
      `lock ${durationText(lockMs)}`,
    ].join(', '),
  }),
  apply: ({ view, timeMs }, { ...wanted }) => {
    if (Object.values(wanted).some((ms) => ms > KEPT_MS_MAX)) {
      throw new DpsError('INVALID_ARGUMENT', 'states can be kept for at most 100 years')
    }
    if (statesOf(wanted) > STATES_MAX) {
      throw new DpsError('INVALID_ARGUMENT', `at most ${STATES_MAX} states can be kept`, {
        hint: 'keep hourly and daily states for a shorter time, and weekly or monthly ones for longer',
      })
    }
    const before = retentionOf(view)
    checkLock(before, wanted)
    const { ranMs, countedMs } = before
    const isNewLock = before.lockMs === 0 && wanted.lockMs > 0
    // Start at 1, because the record of retained blocks only has space for the running time if it
    // is nonzero.
    const next = isNewLock
      ? { ...wanted, ranMs: 1, countedMs: timeMs }
      : { ...wanted, ranMs, countedMs }
    view.putRecord(RETENTION_KEY, next, RETENTION)
    if (!isNewLock) return {}
    const locked = retainedBlocks(view).map((block) => ({ ...block, ranMs: 1 }))
    if (locked.length > 0) view.putRecord(RETAINED_KEY, locked, RETAINED)
    return {}
  },
})

/**
 * Checks that new retention settings don't weaken the current lock.
 *
 * @throws FAILED_PRECONDITION if they shorten the lock, or shorten a retention period to less than
 *   the lock
 */
export function checkLock(before: Retention, wanted: Omit<SetRetention, 'type'>): void {
  const { lockMs } = before
  const refuse = (what: string) => {
    throw new DpsError('FAILED_PRECONDITION', `the history is locked: ${what}`, {
      hint: 'see the current setting with: dps-node history retention show',
    })
  }
  if (wanted.lockMs < lockMs) refuse('the lock can be extended, but not shortened')
  for (const name of RULE) {
    if (wanted[name] < Math.min(before[name], lockMs)) {
      refuse(`${PERIODS[name]} can't be kept for a shorter time`)
    }
  }
}

/**
 * Maximum running time, in milliseconds, that one `countRunning` command can add. This limits the
 * effect of an incorrect report.
 */
const REPORT_MS_MAX = 3600_000

export const countRunning = defineCommand({
  type: 'countRunning',
  tag: 125,
  request: wire.CountRunning,
  audit: null,
  apply: ({ view, timeMs }, { ranMs }) => {
    const before = retentionOf(view)
    if (before.lockMs === 0) return {}
    // Cluster time must have advanced by as much, so that repeating a report gains nothing.
    const addedMs = Math.min(ranMs, REPORT_MS_MAX, Math.max(0, timeMs - before.countedMs))
    const next = { ...before, ranMs: before.ranMs + addedMs, countedMs: timeMs }
    view.putRecord(RETENTION_KEY, next, RETENTION)
    return {}
  },
})
