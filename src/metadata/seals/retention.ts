/**
 * Which blocks keep their states. By default these are all of the last hour, the last one of each hour for two
 * days, and the last one of each day for 30 days. The others stay in the chain, but their states can't be read
 * any more.
 *
 * With a lock, nobody can delete a state sooner than the rule says. The time of the lock is the time in which the
 * cluster was running, measured without clocks that people can set.
 */

import { DAY_MS, HOUR_MS } from '../../base/index.js'
import * as wire from '../../wire/state/messages.js'
import type { RetainedBlock, Retention } from '../../wire/state/types.js'
import { type Getter, keyOf, PREFIX, recordCodec } from '../machine/index.js'
import { agreedRoot, readSeal } from './seal.js'

/** The time for which the last state of each period is kept, in milliseconds. */
export interface RetentionRule {
  readonly allMs: number
  readonly hourlyMs: number
  readonly dailyMs: number
  readonly weeklyMs: number
  readonly monthlyMs: number
}

const WEEK_MS = 7 * DAY_MS
/** The first Monday after the epoch. */
const MONDAY_MS = 4 * DAY_MS

export const DEFAULT_RETENTION: Retention = {
  allMs: HOUR_MS,
  hourlyMs: 2 * DAY_MS,
  dailyMs: 30 * DAY_MS,
  weeklyMs: 0,
  monthlyMs: 0,
  lockMs: 0,
  ranMs: 0,
  countedMs: 0,
}

export const RETAINED_KEY = keyOf(PREFIX.meta, 'retained')
export const RETENTION_KEY = keyOf(PREFIX.meta, 'retention')

/** In the order of the chain. */
export function retainedBlocks(state: Getter): readonly RetainedBlock[] {
  return state.get(RETAINED_KEY)?.record(RETAINED) ?? []
}

/** The log indexes of the kept states, and of the state that the voters are still signing. */
export function sealedStates(state: Getter): readonly { index: number }[] {
  const seal = readSeal(state)
  const isPending = seal !== undefined && agreedRoot(seal) === undefined
  return isPending ? [...retainedBlocks(state), seal.block] : retainedBlocks(state)
}

export function retentionOf(state: Getter): Retention {
  return state.get(RETENTION_KEY)?.record(RETENTION) ?? DEFAULT_RETENTION
}

/** The log indexes between which an entry existed. */
export interface Span {
  readonly from: number
  readonly until: number
}

/** Whether a kept state contains an entry that existed between these log indexes. */
export function isRetained(blocks: readonly { index: number }[], { from, until }: Span): boolean {
  return blocks.some(({ index }) => index >= from && index < until)
}

/** The most states that are kept without a lock. The list of them is one record, which has room for some more. */
export const STATES_MAX = 10_000

/**
 * The heights of the blocks whose states are no longer needed. The newest state is always kept. If there are
 * too many states, the oldest of those that only `allMs` keeps are released too.
 */
export function releasedBlocks(
  blocks: readonly RetainedBlock[],
  nowMs: number,
  rule: RetentionRule = DEFAULT_RETENTION,
): number[] {
  const released: number[] = []
  for (const [at, block] of blocks.entries()) {
    const isNewest = at === blocks.length - 1
    const isExcess = blocks.length - released.length > STATES_MAX
    const wanted = isExcess ? { ...rule, allMs: 0 } : rule
    if (isNewest || nowMs - block.timeMs < keptMs(blocks, at, wanted)) continue
    released.push(block.height)
  }
  return released
}

/** The number of states that the rule keeps, without those that only `allMs` keeps. */
export function statesOf({ hourlyMs, dailyMs, weeklyMs, monthlyMs }: RetentionRule): number {
  return Math.ceil(
    hourlyMs / HOUR_MS + dailyMs / DAY_MS + weeklyMs / WEEK_MS + monthlyMs / (28 * DAY_MS),
  )
}

/** The blocks whose states nobody can delete yet. */
export function lockedBlocks(
  blocks: readonly RetainedBlock[],
  retention: Retention,
): readonly RetainedBlock[] {
  const { lockMs, ranMs } = retention
  return blocks.filter(
    (block, at) => ranMs - block.ranMs < Math.min(lockMs, keptMs(blocks, at, retention)),
  )
}

/**
 * The latest time at which a kept state still contains an entry. Later blocks may replace this state sooner. 0 if
 * no kept state contains the entry.
 */
export function retainedUntilMs(
  blocks: readonly RetainedBlock[],
  rule: RetentionRule,
  { from, until }: Span,
): number {
  let latestMs = 0
  for (const [at, { index, timeMs }] of blocks.entries()) {
    if (index < from || index >= until) continue
    latestMs = Math.max(latestMs, timeMs + keptMs(blocks, at, rule))
  }
  return latestMs
}

/** The time for which the rule keeps the state of a block. */
function keptMs(blocks: readonly RetainedBlock[], at: number, rule: RetentionRule): number {
  const next = blocks[at + 1]
  const isLastOf = (periodOf: (timeMs: number) => number) =>
    next === undefined || periodOf(next.timeMs) > periodOf(blocks[at]!.timeMs)
  return Math.max(
    rule.allMs,
    isLastOf((ms) => Math.floor(ms / HOUR_MS)) ? rule.hourlyMs : 0,
    isLastOf((ms) => Math.floor(ms / DAY_MS)) ? rule.dailyMs : 0,
    isLastOf((ms) => Math.floor((ms - MONDAY_MS) / WEEK_MS)) ? rule.weeklyMs : 0,
    isLastOf(monthOf) ? rule.monthlyMs : 0,
  )
}

function monthOf(timeMs: number): number {
  const time = new Date(timeMs)
  return 12 * time.getUTCFullYear() + time.getUTCMonth()
}

export const RETAINED = recordCodec('the retained blocks', wire.RetainedBlocks)

export const RETENTION = recordCodec('the retention', wire.Retention)
