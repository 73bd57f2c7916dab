/** Lets members act as if they had failed, so that people see what the others do. */
import { type AbortOptions, DpsError, type Timers } from '../../base/index.js'
import type { Log } from '../../observability/index.js'
import { CLUSTER_METHOD, type ClusterCall, type ClusterNetwork } from '../client/index.js'
import { decodeDrillRequest, encodeDrillRequest } from '../members/index.js'

export interface DrillsComponents {
  cluster: { brief(): { id: string } }
  /** Undefined without a network. */
  network: Pick<ClusterNetwork, 'call'> | undefined
  /** Closes all connections, and refuses new ones for this time. */
  isolate(durationMs: number): Promise<void>
  timers: Pick<Timers, 'after'>
  log: Log
}

const TIMEOUT_MS = 5_000
/** The copies of a node that is away for longer may be made again. */
const DURATION_MS_MAX = 10 * 60_000
const DURATION_MS_MIN = 1_000
/** Time for the answer, before the connections are closed. */
const ANSWER_MS = 500

export class Drills {
  readonly #components: DrillsComponents

  constructor(components: DrillsComponents) {
    this.#components = components
  }

  /**
   * Asks another member to close and refuse all connections for this time.
   *
   * @throws INVALID_ARGUMENT unless the time is from 1 second to 10 minutes, UNAVAILABLE if the member can't be reached
   */
  async run(peerId: string, durationMs: number, options: AbortOptions = {}): Promise<void> {
    const { cluster, network } = this.#components
    checkDuration(durationMs)
    if (network === undefined) throw new DpsError('UNAVAILABLE', 'this node has no network')
    const payload = encodeDrillRequest(cluster.brief().id, durationMs)
    await network.call(peerId, CLUSTER_METHOD.drill, payload, { ...options, timeoutMs: TIMEOUT_MS })
  }

  /** Answers another member. */
  async receive({ peer, payload }: ClusterCall): Promise<{ payload: Uint8Array }> {
    const { cluster, isolate, timers, log } = this.#components
    const { clusterId, durationMs } = decodeDrillRequest(payload)
    const { id } = cluster.brief()
    if (clusterId !== id) throw new DpsError('FAILED_PRECONDITION', `this node is in cluster ${id}`)
    checkDuration(durationMs)
    log.warn({ peer_id: peer, duration_ms: durationMs }, 'drill: this node has no connections now')
    timers.after(ANSWER_MS, () => void isolate(durationMs))
    return { payload: new Uint8Array() }
  }
}

function checkDuration(durationMs: number): void {
  if (durationMs >= DURATION_MS_MIN && durationMs <= DURATION_MS_MAX) return
  throw new DpsError('INVALID_ARGUMENT', `a drill can't last ${durationMs / 1000} s`, {
    hint: 'accepted: 1 s to 10 minutes',
  })
}
