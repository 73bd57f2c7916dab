/** Lets a replica wake less often while nothing is committed. The core gets the same ticks, only in groups. */
import type { MonotonicClock } from '../../base/index.js'
import type { Raft } from '../core/raft.js'
import type { ReadBarriers } from './reads.js'
import type { RunnerInit } from './types.js'

const REST_AFTER_MS = 10_000
/** Far below the seconds after which a silent member counts as away. */
const GROUP_MS_MAX = 500

export interface RestComponents {
  raft: Pick<Raft, 'role' | 'leader' | 'committed' | 'elapsedTicks'>
  reads: Pick<ReadBarriers, 'pending'>
  clock: MonotonicClock
}

/**
 * A follower defers the ticks before its earliest election, so it notices a silent leader as soon as ever. A leader
 * defers every second heartbeat, as long as two fit into an election timeout.
 *
 * @returns a function for `TickerInit.deferrable`
 */
export function deferrableTicks(
  { raft, reads, clock }: RestComponents,
  {
    tickMs,
    heartbeatTicks,
    electionTicks,
  }: Pick<RunnerInit, 'tickMs' | 'heartbeatTicks' | 'electionTicks'>,
): () => number {
  const leaderTicks = Math.floor(
    Math.min(2 * heartbeatTicks, electionTicks / 2, GROUP_MS_MAX / tickMs),
  )
  let last = { committed: raft.committed, atMs: clock.monotonicMs() }
  return () => {
    const nowMs = clock.monotonicMs()
    if (raft.committed !== last.committed) last = { committed: raft.committed, atMs: nowMs }
    if (nowMs - last.atMs < REST_AFTER_MS || reads.pending || raft.leader === undefined) return 0
    return (raft.role === 'leader' ? leaderTicks : electionTicks) - raft.elapsedTicks - 1
  }
}
