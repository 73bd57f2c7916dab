/** Says how evenly the files are spread over the nodes, and spreads them more evenly at the request of a user. */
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
  /** Bytes that nodes are fetching now. */
  movingBytes: number
  /** A rough estimate of what will still move. 0: the files are spread evenly. */
  leftBytes: number
  /** Undefined if nothing is left to do, or if the speed is not known yet. */
  secondsLeft: number | undefined
  rateBytesPerSecond: number
  /** For each node, the share of its space that files of the cluster take. */
  nodes: { peerId: string; load: number }[]
}

/** The difference between nodes that `run` leaves. */
const FINE_TOLERANCE = 0.02
const LOOK_MS = 1_000
/** How long `moveBytesFrom` waits for holders that lack files or don't answer. Reports about a disk can be 15 seconds old. */
const UNSETTLED_MS = 30_000

export class Balancer {
  readonly #components: BalancerComponents

  constructor(components: BalancerComponents) {
    this.#components = components
  }

  /** Undefined until all extents were read. */
  async status(options: AbortOptions = {}): Promise<BalanceStatus | undefined> {
    return (await this.#look(TOLERANCE, options))?.status
  }

  /**
   * Moves files until the nodes are about equally full, and reports the progress. The moves that have begun when the
   * caller stops waiting are completed.
   */
  async *run(options: AbortOptions = {}): AsyncGenerator<BalanceStatus> {
    const { metadata } = this.#components
    while (true) {
      const look = await this.#look(FINE_TOLERANCE, options)
      if (look !== undefined) {
        const { extents, status } = look
        yield status
        if (extents.length === 0 && status.movingBytes === 0) return
        // The leader may have changed an extent meanwhile. Then the command skips it.
        if (extents.length > 0) await metadata.execute({ type: 'placeExtents', extents }, options)
      }
      await delay(LOOK_MS, options)
    }
  }

  /**
   * Moves `sizeBytes` of the cluster's files from a node to others. Ends sooner if the others can't take more, and at
   * once if the extents were not read yet.
   *
   * @returns progress: about once a second, the total bytes that have left the node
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
      await delay(LOOK_MS, options)
    }
  }

  async #look(tolerance: number, options: AbortOptions) {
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
    // If nothing can move, the files are spread as evenly as their policies allow.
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
