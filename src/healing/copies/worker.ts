/**
 * The leader's placement worker. It assigns each extent the holders that it should have, starting
 * with the extents most at risk. When no repairs are needed, it moves files from fuller nodes to
 * emptier ones.
 *
 * The worker only changes which nodes are responsible for an extent. The holders themselves then
 * fetch the data and confirm it. Nothing needs cleaning up after a crash or a leader change,
 * because every planning round starts from the current state.
 */

import type { PacedWorker } from '../../base/index.js'
import {
  CHANGED_EXTENTS_MAX,
  type ExtentPlacement,
  type LeaderWorkerComponents,
  leaderWorker,
} from '../../metadata/index.js'
import { nextMoves } from './balance.js'
import type { CopyMember } from './members.js'
import { nextPlacements } from './next-extents.js'
import type { ExtentOverview } from './overview.js'

export interface CopiesWorkerComponents extends LeaderWorkerComponents {
  overview: Pick<ExtentOverview, 'index'>
  members(): ReadonlyMap<string, CopyMember>
}

/** Interval between two planning rounds. */
const LOOK_MS = 1_000

/**
 * Creates the worker that repairs and rebalances extent placements while this node is the leader.
 */
export function copiesWorker(components: CopiesWorkerComponents): PacedWorker {
  const log = components.log.child({ component: 'durability', service_id: 'copies' })
  return leaderWorker(components, (signal) => look(signal), {
    name: 'extent-placement',
    task: 'place extents',
    slowsWhenIdle: true,
    retryMinMs: LOOK_MS,
  })

  async function look(signal: AbortSignal): Promise<number | undefined> {
    const { metadata, overview, members } = components
    const { index } = overview
    if (index === undefined) return LOOK_MS
    const state = await metadata.read({ stale: true, signal })
    const input = { members: members(), index, state }
    const repairs = nextPlacements(input)
    await place(repairs, 'placed extents on other nodes', signal)
    // Repairs take priority over rebalancing.
    if (repairs.length === 0)
      await place(nextMoves(input), 'moving extents to emptier nodes', signal)
    return LOOK_MS
  }

  async function place(
    placements: readonly ExtentPlacement[],
    message: string,
    signal: AbortSignal,
  ): Promise<void> {
    for (let at = 0; at < placements.length; at += CHANGED_EXTENTS_MAX) {
      const extents = placements.slice(at, at + CHANGED_EXTENTS_MAX)
      await components.metadata.execute({ type: 'placeExtents', extents }, { signal })
      log.debug({ extents: extents.length }, message)
    }
  }
}
