/** `setRetention` and `countRunning`: for how long sealed states are kept, and locked. Pure. */

import { DpsError } from '../../../base/index.js'
import * as wire from '../../../wire/state/messages.js'
import type { Retention, SetRetention } from '../../../wire/state/types.js'
import { defineCommand, durationText } from '../../machine/index.js'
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
/** The periods, as the messages name them. */
const PERIODS = {
  allMs: 'all states',
  hourlyMs: 'hourly states',
  dailyMs: 'daily states',
  weeklyMs: 'weekly states',
  monthlyMs: 'monthly states',
} as const
const RULE = Object.keys(PERIODS) as (keyof RetentionRule)[]

/** @throws FAILED_PRECONDITION if it would weaken the lock */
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
      throw new DpsError('INVALID_ARGUMENT', `more than ${STATES_MAX} states can't be kept`, {
        hint: 'keep hourly and daily states for a shorter time, and weekly or monthly ones for longer',
      })
    }
    const before = retentionOf(view)
    checkLock(before, wanted)
    const { ranMs, countedMs } = before
    const isNewLock = before.lockMs === 0 && wanted.lockMs > 0
    // The record of the blocks has room for the running time only if it isn't 0.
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

/** @throws FAILED_PRECONDITION if the wanted rule would weaken the lock */
export function checkLock(before: Retention, wanted: Omit<SetRetention, 'type'>): void {
  const { lockMs } = before
  const refuse = (what: string) => {
    throw new DpsError('FAILED_PRECONDITION', `the history is locked: ${what}`, {
      hint: 'see the current setting with: dps-node history retention show',
    })
  }
  if (wanted.lockMs < lockMs) refuse('the lock can be made longer, but not shorter')
  for (const name of RULE) {
    if (wanted[name] < Math.min(before[name], lockMs)) {
      refuse(`${PERIODS[name]} can't be kept for a shorter time`)
    }
  }
}

/** Limits what a single wrong report can add. */
const REPORT_MS_MAX = 3600_000

export const countRunning = defineCommand({
  type: 'countRunning',
  tag: 125,
  request: wire.CountRunning,
  audit: null,
  apply: ({ view, timeMs }, { ranMs }) => {
    const before = retentionOf(view)
    if (before.lockMs === 0) return {}
    // The cluster's time must have passed too, so that reports can't be repeated.
    const addedMs = Math.min(ranMs, REPORT_MS_MAX, Math.max(0, timeMs - before.countedMs))
    const next = { ...before, ranMs: before.ranMs + addedMs, countedMs: timeMs }
    view.putRecord(RETENTION_KEY, next, RETENTION)
    return {}
  },
})
