/**
 * Reports how evenly files are spread across the nodes, and rebalances them when a user asks for
 * it.
 */
import { type AbortOptions, delay, type MonotonicClock } from '../../base/index.js'
import type { GroupHolder, StateClient } from '../../metadata/index.js'
import { isSettled, Loads, movesAwayFrom, movingNow, nextMoves, TOLERANCE } from './balance.js'
import { type CopyMember, countedMembers } from './members.js'
import type { ExtentOverview } from './overview.js'

export interface BalancerComponents {
  metadata: StateClient
  overview: Pick<ExtentOverview, 'index' | 'rate'>
  members(): ReadonlyMap<string, CopyMember>
  clock: MonotonicClock
}

export interface BalanceStatus {
  /** Number of bytes that nodes are currently fetching. */
  movingBytes: number
  /**
   * Rough estimate of the number of bytes that still have to move. 0 if the files are evenly
   * spread.
   */
  leftBytes: number
  /**
   * Estimated time until rebalancing finishes. Undefined if there is nothing to move or the
   * transfer rate is not known yet.
   */
  secondsLeft: number | undefined
  rateBytesPerSecond: number
  /** Load of each node: the fraction of its capacity that the cluster's files occupy. */
  nodes: { peerId: string; load: number }[]
}

/** Load difference between nodes, as a fraction of capacity, at which manual rebalancing stops. */
const FINE_TOLERANCE = 0.02
const POLL_MS = 1_000
/**
 * Maximum time that `moveBytesFrom` waits for holders that are missing files or not responding. It
 * allows for disk reports being up to 15 seconds old.
 */
const UNSETTLED_MS = 30_000

/** Reports the balance between nodes and moves extents on request. */
export class Balancer {
  readonly #components: BalancerComponents

  constructor(components: BalancerComponents) {
    this.#components = components
  }

  /**
   * Returns the load of each node and the progress of rebalancing, or undefined while the extent
   * index is still loading.
   */
  async status(options: AbortOptions = {}): Promise<BalanceStatus | undefined> {
    return (await this.#survey(TOLERANCE, options))?.status
  }

  /**
   * Moves files until all nodes are about equally full, and yields the progress. If the caller
   * aborts, moves that have already started still complete.
   */
  async *run(options: AbortOptions = {}): AsyncGenerator<BalanceStatus> {
    const { metadata } = this.#components
    while (true) {
      const survey = await this.#survey(FINE_TOLERANCE, options)
      if (survey !== undefined) {
        const { extents, status } = survey
        yield status
        if (extents.length === 0 && status.movingBytes === 0) return
        // If the leader has changed an extent in the meantime, the command skips that extent.
        if (extents.length > 0) await metadata.execute({ type: 'placeExtents', extents }, options)
      }
      await delay(POLL_MS, options)
    }
  }

  /**
   * Moves `sizeBytes` of the cluster's files from one node to the others. Stops early if the others
   * cannot take more, and returns immediately if the extent index is still loading.
   *
   * @returns a generator that yields, about once a second, the total number of bytes that have left
   *   the node
   */
  async *moveBytesFrom(
    peerId: string,
    sizeBytes: number,
    options: AbortOptions = {},
  ): AsyncGenerator<number> {
    const { metadata, overview, members, clock } = this.#components
    const { index } = overview
    const patientUntilMs = clock.monotonicMs() + UNSETTLED_MS
    if (index === undefined) return
    const bytesOn = (test: (holder: GroupHolder) => boolean) =>
      index
        .groups()
        .filter(({ holders }) => holders.some((each) => each.peerId === peerId && test(each)))
        .reduce((sum, group) => sum + group.sizeBytes / Math.max(1, group.needed), 0)
    const beforeBytes = bytesOn(() => true)
    while (true) {
      const movedBytes = beforeBytes - bytesOn(() => true)
      yield movedBytes
      const leavingBytes = bytesOn(({ state }) => state === 'leaving')
      const leftBytes = sizeBytes - movedBytes - leavingBytes
      const state = await metadata.read({ ...options, stale: true })
      const extents =
        leftBytes > 0 ? movesAwayFrom(peerId, leftBytes, { members: members(), index, state }) : []
      if (extents.length > 0) await metadata.execute({ type: 'placeExtents', extents }, options)
      else if (leavingBytes === 0) {
        const mayMoveLater = index.groups().some((group) => !isSettled(group, members()))
        if (leftBytes <= 0 || !mayMoveLater || clock.monotonicMs() > patientUntilMs) return
      }
      await delay(POLL_MS, options)
    }
  }

  async #survey(tolerance: number, options: AbortOptions) {
    const { metadata, overview, members } = this.#components
    const { index, rate } = overview
    if (index === undefined) return undefined
    const state = await metadata.read({ ...options, stale: true })
    const known = members()
    const counted = countedMembers(known)
    const groups = index.groups()
    const loads = new Loads(counted, groups)
    const extents = await nextMoves({ members: known, index, state }, { ...options, tolerance })
    const movingBytes = movingNow(groups, counted).sizeBytes
    // If no move is possible, the files are already spread as evenly as their policies allow.
    const canMove = extents.length > 0 || movingBytes > 0
    const leftBytes = canMove ? Math.round(loads.unbalancedBytes(tolerance)) : 0
    const { bytesPerSecond: rateBytesPerSecond } = rate
    const allBytes = movingBytes + leftBytes
    const secondsLeft =
      allBytes > 0 && rateBytesPerSecond > 0 ? allBytes / rateBytesPerSecond : undefined
    const nodes = [...counted.keys()].map((peerId) => ({ peerId, load: loads.of(peerId) }))
    const status: BalanceStatus = {
      movingBytes,
      leftBytes,
      secondsLeft,
      rateBytesPerSecond,
      nodes,
    }
    return { extents, status }
  }
}
