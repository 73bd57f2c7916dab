/** The node of a long command. Its calls outlast a cut line, a sleep and a restart of the node. */
import { MINUTE_MS, Retries, toDpsError } from '../../base/index.js'
import type { ApiClient } from '../../client/index.js'
import type { LogPosition } from '../../contract/index.js'
import type { CommandContext } from './context.js'

const RETRY_MINUTES = 10

/** Create it after the node has answered once, so that a wrong address fails at once. Calls must be safe to repeat. */
export class LastingNode {
  readonly #context: CommandContext
  readonly #retries: Retries
  #client: ApiClient
  #position: LogPosition | undefined
  /** From the first cut on, the position of {@link notePosition}. A write that names it replaces nothing that is newer. */
  since: LogPosition | undefined

  constructor(context: CommandContext, client: ApiClient) {
    this.#context = context
    this.#client = client
    const onOutage = (error: unknown) => {
      const { message } = context.explain(error)
      context.noteAsIs(`note: ${message}; trying again for ${RETRY_MINUTES} minutes`)
    }
    const { signal } = context
    this.#retries = new Retries({ forMs: RETRY_MINUTES * MINUTE_MS, onOutage, signal })
  }

  /** Call it before the first write. @param path one that the caller may read */
  async notePosition(path: string): Promise<void> {
    const { signal } = this.#context
    this.#position = (
      await this.call(({ sync }) => sync.checkFolder({ path }, { signal }))
    ).position
  }

  async call<T>(work: (client: ApiClient) => Promise<T>): Promise<T> {
    for (let isRepeated = false; ; isRepeated = true) {
      try {
        const result = await work(this.#client)
        this.#retries.noteProgress()
        return result
      } catch (error) {
        await this.#recover(error, isRepeated)
      }
    }
  }

  /** @param open is called again after each cut, and must go on after what it has yielded */
  async *stream<T>(open: (client: ApiClient) => AsyncIterable<T>): AsyncGenerator<T> {
    for (let isRepeated = false; ; isRepeated = true) {
      try {
        for await (const item of open(this.#client)) {
          isRepeated = false
          this.#retries.noteProgress()
          yield item
        }
        return
      } catch (error) {
        await this.#recover(error, isRepeated)
      }
    }
  }

  /** For a long {@link call} that has got further than before. Its next cut begins another outage. */
  noteProgress(): void {
    this.#retries.noteProgress()
  }

  async #recover(error: unknown, isRepeated: boolean): Promise<void> {
    const { code } = toDpsError(error)
    // A node that has just started lacks its quorum and its peers. The one on this machine also has a new token.
    const isStarting =
      code === 'UNAVAILABLE' || (code === 'UNAUTHENTICATED' && !this.#context.isRemote)
    if (!isCut(error) && !(isRepeated && isStarting)) throw error
    this.since = this.#position
    await this.#retries.after(error)
    this.#client = await this.#context.reconnect()
  }
}

/** Whether a call has ended because the connection has, the node has stopped, or the user has pressed Ctrl-C. */
export function isCut(error: unknown): boolean {
  const { code, reason } = toDpsError(error)
  return code === 'CANCELLED' || reason === 'NODE_UNREACHABLE' || reason === 'NODE_STOPPING'
}
