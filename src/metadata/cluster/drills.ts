/**
 * Failure drills: a member behaves as if it had failed, so that users can see how the others react.
 */
import { type AbortOptions, DpsError, type Timers } from '../../base/index.js'
import type { Log } from '../../observability/index.js'
import { CLUSTER_METHOD, type ClusterCall, type ClusterNetwork } from '../client/index.js'
import { decodeDrillRequest, encodeDrillRequest } from '../members/index.js'

export interface DrillsComponents {
  cluster: { brief(): { id: string } }
  /** The network, or undefined if this node has none. */
  network: Pick<ClusterNetwork, 'call'> | undefined
  /** Closes all connections and refuses new ones for the given duration. */
  isolate(durationMs: number): Promise<void>
  timers: Pick<Timers, 'after'>
  log: Log
}

const TIMEOUT_MS = 5_000
/** Maximum duration of a drill. If a node is offline for longer, its files may be re-replicated. */
const DURATION_MS_MAX = 10 * 60_000
const DURATION_MS_MIN = 1_000
/** Delay before the connections are closed, which leaves time to send the response. */
const ANSWER_MS = 500

/** Starts failure drills on other members, and handles their requests to run one on this node. */
export class Drills {
  readonly #components: DrillsComponents

  constructor(components: DrillsComponents) {
    this.#components = components
  }

  /**
   * Asks another member to close all its connections and refuse new ones for `durationMs`.
   *
   * @throws INVALID_ARGUMENT if the duration is not between 1 second and 10 minutes
   * @throws UNAVAILABLE if the member is unreachable
   */
  async run(peerId: string, durationMs: number, options: AbortOptions = {}): Promise<void> {
    const { cluster, network } = this.#components
    checkDuration(durationMs)
    if (network === undefined)
      throw new DpsError('UNAVAILABLE', 'networking is disabled on this node')
    const payload = encodeDrillRequest(cluster.brief().id, durationMs)
    await network.call(peerId, CLUSTER_METHOD.drill, payload, { ...options, timeoutMs: TIMEOUT_MS })
  }

  /** Handles another member's request to run a drill on this node. */
  async receive({ peer, payload }: ClusterCall): Promise<{ payload: Uint8Array }> {
    const { cluster, isolate, timers, log } = this.#components
    const { clusterId, durationMs } = decodeDrillRequest(payload)
    const { id } = cluster.brief()
    if (clusterId !== id) throw new DpsError('FAILED_PRECONDITION', `this node is in cluster ${id}`)
    checkDuration(durationMs)
    log.warn(
      { peer_id: peer, duration_ms: durationMs },
      'drill started: disconnecting this node from the network',
    )
    timers.after(ANSWER_MS, () => void isolate(durationMs))
    return { payload: new Uint8Array() }
  }
}

function checkDuration(durationMs: number): void {
  if (durationMs >= DURATION_MS_MIN && durationMs <= DURATION_MS_MAX) return
  throw new DpsError('INVALID_ARGUMENT', `invalid drill duration: ${durationMs / 1000} s`, {
    hint: 'use a duration between 1 second and 10 minutes',
  })
}
