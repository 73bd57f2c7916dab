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
  builtInPolicy,
  CHANGED_EXTENTS_MAX,
  DEFAULT_POLICY,
  EXTENT_BYTES,
  type ExtentPlacement,
  extentOf,
  type LeaderWorkerComponents,
  leaderWorker,
  type PolicyLookup,
  policiesOf,
} from '../../metadata/index.js'
import { tightPauseMs } from '../../placement/index.js'
import { isTight, rewriteBacklog, sizeOf } from './backlog.js'
import { nextMoves } from './balance.js'
import { type CopyMember, countedMembers, isConverting } from './members.js'
import { nextPlacements } from './next-extents.js'
import type { ExtentOverview } from './overview.js'

export interface CopiesWorkerComponents extends LeaderWorkerComponents {
  overview: Pick<ExtentOverview, 'index'>
  members(): ReadonlyMap<string, CopyMember>
}

/** Interval between two planning rounds. */
const POLL_MS = 1_000
/**
 * Time without progress after which the extents that await an erasure code get full copies instead.
 * Only a rewriter can tell that an extent is unsuitable for coding.
 */
const REWRITE_IDLE_MS = 30_000
/** Maximum time to wait for the first layout of a machine's protected disks. */
const LAYOUT_MS = 120_000

/**
 * Checks whether the only machine has protected disks, but has not yet chosen a policy for them.
 * Copies on the first disks to join would follow a policy that is about to change.
 */
function awaitsLayout(members: ReadonlyMap<string, CopyMember>, policyOf: PolicyLookup): boolean {
  // A member that has just joined has not reported its machine yet.
  const known = [...countedMembers(members).values()].filter((each) => each.usedBytes !== undefined)
  return (
    known.some(({ machine }) => machine !== undefined) &&
    new Set(known.map(({ machine, peerId }) => machine ?? peerId)).size === 1 &&
    policyOf(DEFAULT_POLICY) === builtInPolicy(DEFAULT_POLICY)
  )
}

/**
 * Creates the worker that repairs and rebalances extent placements while this node is the leader.
 */
export function copiesWorker(components: CopiesWorkerComponents): PacedWorker {
  const log = components.log.child({ component: 'durability', service_id: 'copies' })
  /** The smallest size of the current rewrite backlog, and when it was reached. */
  let lowest = { bytes: 0, atMs: 0 }
  let pausedUntilMs = 0
  let layoutDueMs: number | undefined
  return leaderWorker(components, (signal) => step(signal), {
    name: 'extent-placement',
    task: 'place extents',
    slowsWhenIdle: true,
    retryMinMs: POLL_MS,
  })

  async function step(signal: AbortSignal): Promise<number | undefined> {
    const { metadata, overview, members, clock } = components
    const { index } = overview
    if (index === undefined) return POLL_MS
    const state = await metadata.read({ stale: true, signal })
    const input = { members: members(), index, state }
    const nowMs = clock.monotonicMs()
    const policyOf = policiesOf(state)
    if (awaitsLayout(input.members, policyOf)) {
      layoutDueMs ??= nowMs + LAYOUT_MS
      if (nowMs < layoutDueMs) return POLL_MS
    }
    const bytes = sizeOf(rewriteBacklog({ ...input, groups: index.groups(), policyOf }))
    // A backlog that has doubled is a new one, for example after a change of policy.
    if (bytes < lowest.bytes || bytes > 2 * lowest.bytes) lowest = { bytes, atMs: nowMs }
    // A conversion that is short of space is waiting for garbage collection, and copies won't help.
    if (isConverting(input.members) && isTight([DEFAULT_POLICY], { ...input, policyOf }))
      lowest.atMs = nowMs
    const repairs = nextPlacements(input, {
      isRewriting: nowMs - lowest.atMs < REWRITE_IDLE_MS,
      isPaused: nowMs < pausedUntilMs,
    })
    const placed = repairs.flatMap(({ extent }) => extentOf(state, extent) ?? [])
    const pauseMs = tightPauseMs(Math.min(EXTENT_BYTES, sizeOf(placed)))
    pausedUntilMs = Math.max(pausedUntilMs, nowMs + pauseMs)
    await place(repairs, 'placed extents on other nodes', signal)
    // Repairs take priority over rebalancing.
    if (repairs.length === 0)
      await place(nextMoves(input), 'moving extents to emptier nodes', signal)
    return POLL_MS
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
