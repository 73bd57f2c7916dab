/** A new node joins the cluster that its settings name, without a command. */

import { type DpsError, PacedWorker, type Part, type Table, WorkerPart } from '../../base/index.js'
import type { WorkerComponents } from '../../observability/index.js'
import { decodeToken, type Token } from '../members/index.js'
import type { Cluster } from './cluster.js'

export interface AutomaticJoinComponents extends WorkerComponents {
  cluster: Pick<Cluster, 'brief' | 'join'>
  /** The invitations that this node has used. */
  table: Pick<Table, 'get' | 'put'>
}

const RETRY_MS_MIN = 2_000
/** Also after a refusal, because an administrator may be correcting its reason. */
const RETRY_MS_MAX = 60_000

export class AutomaticJoin extends WorkerPart implements Part {
  readonly serviceId = 'automatic-join'
  readonly #components: AutomaticJoinComponents
  readonly #text: string
  readonly #token: Token
  protected readonly worker: PacedWorker
  #failure: DpsError | undefined
  #isPending = true

  /** @throws INVALID_ARGUMENT if the token is damaged */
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
        log.warn({ err, retry_ms: retryMs }, 'could not join the cluster of cluster.join')
      },
    })
  }

  /** True until the node has joined. */
  get isPending(): boolean {
    return this.#isPending
  }

  problems(): { message: string; hint: string }[] {
    if (!this.#isPending) return []
    const message = 'this node has not joined its cluster yet'
    if (this.#failure === undefined) return [{ message, hint: '' }]
    return [{ message: `${message}: ${this.#failure.message}`, hint: this.#failure.hint ?? '' }]
  }

  /**
   * A node uses each token once. So it doesn't join again at its next start if it has left the cluster or was
   * removed from it.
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
