/**
 * Retries the calls of a long-running command, so that it survives a network outage, system sleep
 * or a node restart.
 */

import type { LogPosition } from '../../api-protocol/index.js'
import { MINUTE_MS, Retries, toDpsError } from '../../base/index.js'
import type { ApiClient } from '../../client/index.js'
import type { CommandContext } from './context.js'

const RETRY_MINUTES = 10

/**
 * Wraps a node's API client and retries calls after a lost connection, or while the node is busy.
 * Calls must be idempotent. Create it only after the node has responded once, so that a wrong address fails immediately.
 */
export class RetryingNode {
  readonly #context: CommandContext
  readonly #retries: Retries
  /** Paces the calls that the node has turned away because it is busy with this command's others. */
  readonly #busy: Retries
  #client: ApiClient
  #position: LogPosition | undefined
  /** Number of calls that are waiting for the node to return. */
  #waiting = 0
  /**
   * The log position saved by {@link notePosition}. It is undefined until the connection is first
   * lost. Retried writes send this position so that they never overwrite a later change.
   */
  since: LogPosition | undefined
  /** Is asked about each error that isn't a lost connection, and may wait before it responds. */
  mayRepeat: ((error: unknown) => Promise<boolean>) | undefined

  constructor(context: CommandContext, client: ApiClient) {
    this.#context = context
    this.#client = client
    const onOutage = (error: unknown) => {
      const { message } = context.explain(error)
      context.noteAsIs(`note: ${message}; retrying for up to ${RETRY_MINUTES} minutes`)
    }
    const { signal } = context
    const forMs = RETRY_MINUTES * MINUTE_MS
    this.#retries = new Retries({ forMs, onOutage, signal })
    this.#busy = new Retries({ forMs, onOutage: () => {}, signal })
  }

  /**
   * Saves the cluster's current log position for use by retried writes. Call this before the first
   * write.
   *
   * @param path any folder that the caller is allowed to read
   */
  async notePosition(path: string): Promise<void> {
    const { signal } = this.#context
    this.#position = (
      await this.call(({ sync }) => sync.checkFolder({ path }, { signal }))
    ).position
  }

  /**
   * Runs `work` with the current client. If the connection is lost, reconnects and runs it again
   * until the retry period expires.
   */
  async call<T>(work: (client: ApiClient) => Promise<T>): Promise<T> {
    for (let isRepeated = false; ; isRepeated = true) {
      try {
        const result = await work(this.#client)
        this.noteProgress()
        return result
      } catch (error) {
        await this.#recover(error, isRepeated)
      }
    }
  }

  /**
   * Yields the items of a stream, and reopens the stream if the connection is lost.
   *
   * @param open called again after each reconnect; it must resume after the last item that it
   *   yielded
   */
  async *stream<T>(open: (client: ApiClient) => AsyncIterable<T>): AsyncGenerator<T> {
    for (let isRepeated = false; ; isRepeated = true) {
      try {
        for await (const item of open(this.#client)) {
          isRepeated = false
          this.noteProgress()
          yield item
        }
        return
      } catch (error) {
        await this.#recover(error, isRepeated)
      }
    }
  }

  /**
   * Reports that a long {@link call} has made progress, so that its next lost connection starts a
   * new retry period.
   */
  noteProgress(): void {
    this.#retries.noteProgress()
    this.#busy.noteProgress()
  }

  async #recover(error: unknown, isRepeated: boolean): Promise<void> {
    const { code, reason } = toDpsError(error)
    if (reason === 'TOO_MANY_CALLS') return this.#busy.waitBeforeRetry(error)
    if (!isInterruption(error) && (await this.mayRepeat?.(error))) return
    // A node that has just restarted has no quorum and no peers yet. A local node also has a new
    // token.
    const isStarting =
      code === 'UNAVAILABLE' || (code === 'UNAUTHENTICATED' && !this.#context.isRemote)
    // A call that began during the outage of others must not fail on its first attempt either.
    const isInOutage = isRepeated || this.#waiting > 0
    if (!isInterruption(error) && !(isInOutage && isStarting)) throw error
    this.since = this.#position
    this.#waiting++
    try {
      await this.#retries.waitBeforeRetry(error)
      this.#client = await this.#context.reconnect()
    } finally {
      this.#waiting--
    }
  }
}

/** Checks whether a call was interrupted by a lost connection, a node shutdown or Ctrl-C. */
export function isInterruption(error: unknown): boolean {
  const { code, reason } = toDpsError(error)
  return code === 'CANCELLED' || reason === 'NODE_UNREACHABLE' || reason === 'NODE_STOPPING'
}
