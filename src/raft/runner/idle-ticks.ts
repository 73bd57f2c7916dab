/**
 * Reduces a replica's wakeups while nothing is being committed. The core still gets the same ticks,
 * but in batches.
 */
import type { MonotonicClock } from '../../base/index.js'
import type { Raft } from '../core/raft.js'
import type { ReadBarriers } from './reads.js'
import type { RunnerInit } from './types.js'

const REST_AFTER_MS = 10_000
/**
 * Maximum time, in milliseconds, for which an idle leader may defer its ticks. It is far below the
 * several seconds after which an unresponsive member counts as offline.
 */
const GROUP_MS_MAX = 500

export interface RestComponents {
  raft: Pick<Raft, 'role' | 'leader' | 'committed' | 'elapsedTicks'>
  reads: Pick<ReadBarriers, 'pending'>
  clock: MonotonicClock
}

/**
 * Creates the function that computes how many ticks an idle replica may defer. A follower defers
 * the ticks before its earliest possible election, so it detects a failed leader just as quickly. A
 * leader defers every second heartbeat, as long as two heartbeats still fit into an election
 * timeout.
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
