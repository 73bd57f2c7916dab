/**
 * Decides which blocks retain their states. By default, these are all blocks from the last hour,
 * the last block of each hour for two days, and the last block of each day for 30 days. The other
 * blocks stay in the chain, but their states can no longer be read.
 *
 * With a lock, no one can delete a state earlier than the rule allows. The lock counts only the
 * time during which the cluster was running, measured without any clock that a user can set.
 */

import { DAY_MS, HOUR_MS } from '../../base/index.js'
import * as wire from '../../wire/state/messages.js'
import type { RetainedBlock, Retention } from '../../wire/state/types.js'
import { type Getter, keyOf, PREFIX, recordCodec } from '../state-machine/index.js'
import { agreedRoot, readSeal } from './seal.js'

/**
 * How long states are retained, in milliseconds. `allMs` applies to every state, and the other
 * fields to the last state of each hour, day, week or month.
 */
export interface RetentionRule {
  readonly allMs: number
  readonly hourlyMs: number
  readonly dailyMs: number
  readonly weeklyMs: number
  readonly monthlyMs: number
}

const WEEK_MS = 7 * DAY_MS
/** Timestamp of the first Monday after the Unix epoch, used to align weeks. */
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

/** Returns the blocks whose states are retained, oldest first. */
export function retainedBlocks(state: Getter): readonly RetainedBlock[] {
  return state.get(RETAINED_KEY)?.record(RETAINED) ?? []
}

/**
 * Returns the log indexes of the retained states, and of the latest sealed state if the voters are
 * still signing it.
 */
export function sealedStates(state: Getter): readonly { index: number }[] {
  const seal = readSeal(state)
  const isPending = seal !== undefined && agreedRoot(seal) === undefined
  return isPending ? [...retainedBlocks(state), seal.block] : retainedBlocks(state)
}

/** Returns the cluster's retention settings, or the defaults if they have never been set. */
export function retentionOf(state: Getter): Retention {
  return state.get(RETENTION_KEY)?.record(RETENTION) ?? DEFAULT_RETENTION
}

/**
 * The range of log indexes during which an entry existed. `from` is inclusive and `until` is
 * exclusive.
 */
export interface Span {
  readonly from: number
  readonly until: number
}

/**
 * Checks whether any retained state contains an entry that existed during the given range of log
 * indexes.
 */
export function isRetained(blocks: readonly { index: number }[], { from, until }: Span): boolean {
  return blocks.some(({ index }) => index >= from && index < until)
}

/**
 * Maximum number of retained states if there is no retention lock. They are listed in a single
 * record, which can hold slightly more than this.
 */
export const STATES_MAX = 10_000

/**
 * Returns the heights of the blocks whose states are no longer needed. The newest state is always
 * kept. If there are too many states, the oldest ones that only `allMs` retains are released too.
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

/**
 * Returns how many hourly, daily, weekly and monthly states a retention rule retains. States that
 * only `allMs` retains are not counted.
 */
export function statesOf({ hourlyMs, dailyMs, weeklyMs, monthlyMs }: RetentionRule): number {
  return Math.ceil(
    hourlyMs / HOUR_MS + dailyMs / DAY_MS + weeklyMs / WEEK_MS + monthlyMs / (28 * DAY_MS),
  )
}

/** Returns the blocks whose states are still locked against deletion. */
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
 * Returns the time at which the last retained state that contains an entry expires, or 0 if no
 * retained state contains it. Later blocks may cause that state to be released sooner.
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

/** Returns how long, in milliseconds, the rule retains the state of the block at position `at`. */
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
