/**
 * Lets a restarted mount server accept requests right away, although it must first ask the node
 * what happened to the open files. Otherwise, programs with open files would hang while no node is
 * running. A program that starts the node would even deadlock, because it closes the files that it
 * inherited from its parent.
 */
import { delay, toDpsError } from '../base/index.js'
import type { FileSystem, ReplyParts } from './file-system.js'
import type { MountJournal } from './journal.js'
import type { FuseRequest } from './protocol/request.js'

const RETRY_MS = 250

/**
 * Wraps a file system that is still starting. Handles the requests that need no node, and delays
 * the others until startup completes.
 */
export class LazyMount<T extends { system: Pick<FileSystem, 'answer'> }> {
  /** The result of `start`, or undefined until startup has succeeded. */
  started: T | undefined
  readonly #start: () => Promise<T>
  readonly #journal: Pick<MountJournal, 'writings' | 'locks'>
  #attempt: Promise<T>

  /**
   * Begins the first startup attempt.
   * @param start starts the file system. Rejects with UNAVAILABLE if no node responds in time
   */
  constructor(start: () => Promise<T>, journal: Pick<MountJournal, 'writings' | 'locks'>) {
    this.#start = start
    this.#journal = journal
    this.#attempt = start()
  }

  /**
   * Resolves once startup has succeeded.
   * @param retries whether to retry until a node is available. Waiting requests fail with each
   *   failed attempt
   */
  async run({ retries }: { retries: boolean }): Promise<void> {
    while (this.started === undefined) {
      try {
        this.started = await this.#attempt
      } catch (error) {
        if (!retries || toDpsError(error).code !== 'UNAVAILABLE') throw error
        await delay(RETRY_MS)
        this.#attempt = this.#start()
      }
    }
  }

  /**
   * Handles a request. During startup, requests that need the node wait for the current attempt,
   * and fail if it fails.
   */
  answer(request: FuseRequest): ReplyParts | Promise<ReplyParts> {
    if (this.started !== undefined) return this.started.system.answer(request)
    const { operation } = request
    // Inodes restored from a previous server are kept until the folder is unmounted.
    if (operation === 'forget' || operation === 'batchForget') return undefined
    if (operation === 'flush' && this.#hasNothingToFlush(request.node)) return []
    // Copy the data, because the request's buffer is reused after this call.
    const kept = operation === 'write' ? { ...request, data: Buffer.from(request.data) } : request
    return this.#attempt.then(({ system }) => system.answer(kept))
  }

  #hasNothingToFlush(node: number): boolean {
    const isChanged = this.#journal
      .writings()
      .some((file) => file.node === node && file.state !== 'clean')
    return !isChanged && !this.#journal.locks().some((lock) => lock.node === node)
  }
}
