/**
 * Runs on the leader: gives each extent the holders that it should have, the most endangered ones first. When all
 * have them, it moves files from fuller nodes to emptier ones.
 *
 * The worker only changes which nodes must hold an extent. The holders then fetch the bytes and confirm them.
 * After a crash or a change of the leader nothing has to be cleaned up, because each look starts from the
 * current state.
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

/** Milliseconds between two looks. */
const LOOK_MS = 1_000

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
    // Repairs come first.
    if (repairs.length === 0) await place(nextMoves(input), 'extents move to emptier nodes', signal)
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
