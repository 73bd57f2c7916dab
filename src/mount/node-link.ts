/** Calls the node, and waits for it while it restarts. */
import { type AbortOptions, childController, DpsError, delay, toDpsError } from '../base/index.js'
import type { ApiClient } from '../client/index.js'
import { Refusal } from './errors.js'

/** Calls fail after this time without a node. Programs then get EIO. */
export const NODE_TIMEOUT_MS = 30_000
const RETRY_MS = 100
/** One attempt. A node without a majority answers after about 10 seconds. */
const CALL_MS = 60_000

export interface NodeLinkInit {
  /**
   * Returns a client of the running node, or undefined if none runs.
   *
   * @param onStale for the client, if it may read without a quorum
   */
  connect(onStale: (since: string) => void): Promise<ApiClient | undefined>
  /** @default 30_000 */
  maxWaitMs?: number
}

/** An attempt may also take long because a connection or a proxy waits for a node that is gone. */
const LONG_ATTEMPTS_MAX = 3

export interface CallAttempt {
  signal: AbortSignal
  timeoutMs: number
  /** An earlier attempt may have taken effect, but its answer was lost. */
  isRepeated: boolean
}

export class NodeLink {
  /** Set by each answer that a node without a quorum gives: changes after `since` (ISO 8601) may be missing. Always a new object. */
  lastStale: { since: string } | undefined
  readonly #init: NodeLinkInit
  readonly #stopped = childController()
  #client: Promise<ApiClient | undefined> | undefined
  /** Why a node that runs can't be used, for example because it has another format. */
  #connectError: unknown

  constructor(init: NodeLinkInit) {
    this.#init = init
  }

  /**
   * Calls the node, and repeats the call if the node was stopped meanwhile.
   *
   * @throws UNAVAILABLE after 30 seconds without a node
   */
  async call<T>(
    work: (client: ApiClient, attempt: CallAttempt) => Promise<T>,
    options: AbortOptions = {},
  ): Promise<T> {
    const { maxWaitMs = NODE_TIMEOUT_MS } = this.#init
    let deadline = performance.now() + maxWaitMs
    let longAttempts = 0
    const controller = childController(this.#stopped.signal)
    const { signal } = controller
    try {
      for (let isRepeated = false; ; ) {
        options.signal?.throwIfAborted()
        const client = await this.client()
        if (client !== undefined) {
          const startMs = performance.now()
          try {
            return await work(client, { signal, timeoutMs: CALL_MS, isRepeated })
          } catch (thrown) {
            if (thrown instanceof Refusal) throw thrown
            const error = toDpsError(thrown)
            if (!isNodeAway(error) || signal.aborted) throw error
            isRepeated = true
            // The node was there for all that time, as on a slow line. The wait for it begins only now.
            if (
              performance.now() - startMs > NODE_TIMEOUT_MS &&
              ++longAttempts <= LONG_ATTEMPTS_MAX
            )
              deadline = performance.now() + maxWaitMs
          }
          this.#forget(client)
        }
        if (performance.now() > deadline)
          throw new DpsError('UNAVAILABLE', 'no node is running', {
            reason: 'NODE_NOT_RUNNING',
            cause: this.#connectError,
          })
        await delay(RETRY_MS, { signal })
      }
    } finally {
      controller.dispose()
    }
  }

  /** Returns the client of the running node. All calls share it. */
  async client(): Promise<ApiClient | undefined> {
    this.#connectError = undefined
    this.#client ??= this.#init.connect((since) => {
      this.lastStale = { since }
    })
    const connecting = this.#client
    const client = await connecting.catch((error) => {
      this.#connectError = error
      return undefined
    })
    if (client === undefined && this.#client === connecting) this.#client = undefined
    return client
  }

  /** Ends all calls. */
  stop(): void {
    this.#stopped.abort(new DpsError('CANCELLED', 'the folder was unmounted'))
    void this.#client?.then((client) => client?.close())
  }

  get signal(): AbortSignal {
    return this.#stopped.signal
  }

  /** The next call looks for the node again, because its address may have changed. */
  #forget(client: ApiClient): void {
    const known = this.#client
    if (known === undefined) return
    void known.then((current) => {
      if (current !== client || this.#client !== known) return
      this.#client = undefined
      client.close()
    })
  }
}

/** Whether the node was stopped, and not only a part of its cluster is away. */
function isNodeAway({ code, reason }: DpsError): boolean {
  if (reason === 'NODE_UNREACHABLE' || reason === 'NODE_STOPPING') return true
  return code === 'CANCELLED' || code === 'UNAUTHENTICATED'
}
