/** Lets a new node join a cluster at startup, using the invitation token in its settings. */

import { type DpsError, PacedWorker, type Part, type Table, WorkerPart } from '../../base/index.js'
import type { Fact } from '../../health/index.js'
import type { WorkerComponents } from '../../observability/index.js'
import { decodeToken, type Token } from '../members/index.js'
import type { Cluster } from './cluster.js'

export interface AutomaticJoinComponents extends WorkerComponents {
  cluster: Pick<Cluster, 'brief' | 'join'>
  /** Persistent set of the ids of the invitations that this node has already used. */
  table: Pick<Table, 'get' | 'put'>
}

const RETRY_MS_MIN = 2_000
/**
 * Maximum delay between join attempts. Rejected attempts are retried too, because an administrator
 * may be fixing the cause.
 */
const RETRY_MS_MAX = 60_000

/**
 * Background task that joins the cluster given by the `cluster.join` setting, retrying until it
 * succeeds.
 */
export class AutomaticJoin extends WorkerPart implements Part {
  readonly serviceId = 'automatic-join'
  readonly #components: AutomaticJoinComponents
  readonly #text: string
  readonly #token: Token
  protected readonly worker: PacedWorker
  #failure: DpsError | undefined
  #isPending = true

  /**
   * Creates the task for an invitation token.
   *
   * @throws INVALID_ARGUMENT if the token is malformed
   */
  constructor(components: AutomaticJoinComponents, { token }: { token: string }) {
    super()
    this.#components = components
    this.#text = token
    this.#token = decodeToken(token)
    const log = components.log.child({ component: 'cluster', service_id: this.serviceId })
    this.worker = new PacedWorker(components, (signal) => this.#step(signal), {
      name: 'automatic-join',
      retryMinMs: RETRY_MS_MIN,
      retryMaxMs: RETRY_MS_MAX,
      onError: (err, { retryMs }) => {
        this.#failure = err as DpsError
        log.warn(
          { err, retry_ms: retryMs },
          'could not join the cluster given in the cluster.join setting',
        )
      },
    })
  }

  /** True until the node has joined the cluster. */
  get isPending(): boolean {
    return this.#isPending
  }

  /** Reports a join that is still pending, with the error of the last attempt. */
  facts(): Fact[] {
    if (!this.#isPending) return []
    return [{ code: 'join-pending', subject: this.worker.serviceId, cause: this.#failure }]
  }

  /**
   * Joins the cluster, unless this node has already used the token. Each token is used only once,
   * so that a node that has left or been removed does not rejoin at its next start.
   */
  async #step(signal: AbortSignal): Promise<undefined> {
    const { cluster, table } = this.#components
    const { clusterId, invitationId } = this.#token
    if ((await table.get(invitationId)) === undefined) {
      if (cluster.brief().id !== clusterId) await cluster.join(this.#text, { signal })
      await table.put(invitationId, new Uint8Array())
    }
    this.#isPending = false
  }
}
