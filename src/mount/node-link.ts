/** The mount's connection to the node. Calls are retried while the node restarts. */
import { type AbortOptions, childController, DpsError, delay, toDpsError } from '../base/index.js'
import type { ApiClient } from '../client/index.js'
import { ErrnoError } from './errors.js'

/**
 * Time, in milliseconds, that a call waits for the node to come back. After that, the call fails
 * and the program gets EIO.
 */
export const NODE_TIMEOUT_MS = 30_000
const RETRY_MS = 100
/**
 * Timeout, in milliseconds, of a single attempt. A node without a quorum responds after about 10
 * seconds.
 */
const CALL_MS = 60_000

export interface NodeLinkInit {
  /**
   * Connects to the running node. Resolves to undefined if no node is running.
   *
   * @param onStale the callback to give to the client, if it is allowed to read without a quorum
   */
  connect(onStale: (since: string) => void): Promise<ApiClient | undefined>
  /**
   * Maximum time, in milliseconds, that a call waits for the node.
   * @default 30_000
   */
  maxWaitMs?: number
}

/**
 * Maximum number of slow attempts that may extend a call's deadline. An attempt can also be slow
 * because a connection or proxy is waiting for a node that is gone.
 */
const LONG_ATTEMPTS_MAX = 3

export interface CallAttempt {
  signal: AbortSignal
  timeoutMs: number
  /**
   * Whether this is a retry. An earlier attempt may have taken effect even though its response was
   * lost.
   */
  isRepeated: boolean
}

/** A shared API client for the node that reconnects and retries when the node is unreachable. */
export class NodeLink {
  /**
   * Set whenever a node without a quorum responds. Changes after `since` (ISO 8601) may be missing
   * from that response. Each response creates a new object, so callers can compare by identity.
   */
  lastStale: { since: string } | undefined
  readonly #init: NodeLinkInit
  readonly #stopped = childController()
  #client: Promise<ApiClient | undefined> | undefined
  /**
   * The error from the last attempt to connect, for example because the running node uses a
   * different format.
   */
  #connectError: unknown

  constructor(init: NodeLinkInit) {
    this.#init = init
  }

  /**
   * Runs `work` against the node, and retries it if the node has stopped or is unreachable.
   *
   * @throws UNAVAILABLE if no node is reachable for 30 seconds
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
            if (thrown instanceof ErrnoError) throw thrown
            const error = toDpsError(thrown)
            if (!isNodeAway(error) || signal.aborted) throw error
            isRepeated = true
            // The node was reachable during that time, for example over a slow link, so the wait
            // for it only starts now.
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

  /**
   * Returns the client that all calls share, connecting first if necessary. Resolves to undefined
   * if the node can't be reached.
   */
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

  /** Cancels all calls and closes the client. */
  stop(): void {
    this.#stopped.abort(new DpsError('CANCELLED', 'the folder was unmounted'))
    void this.#client?.then((client) => client?.close())
  }

  /** A signal that is aborted when the link is stopped. */
  get signal(): AbortSignal {
    return this.#stopped.signal
  }

  /** Drops a client, so that the next call locates the node again. Its address may have changed. */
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

/**
 * Checks whether an error means that the node itself has stopped, rather than that part of its
 * cluster is offline.
 */
function isNodeAway({ code, reason }: DpsError): boolean {
  if (reason === 'NODE_UNREACHABLE' || reason === 'NODE_STOPPING') return true
  return code === 'CANCELLED' || code === 'UNAUTHENTICATED'
}
