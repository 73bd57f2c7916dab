/**
 * Answers requests from the start, although a new server must first ask the node what has become of open files. Programs that
 * have files open would otherwise hang while no node runs, and one that starts the node would wait for itself: it closes the
 * files of its parent.
 */
import { delay, toDpsError } from '../base/index.js'
import type { AnswerParts, FileSystem } from './file-system.js'
import type { MountJournal } from './journal.js'
import type { FuseRequest } from './protocol/request.js'

const RETRY_MS = 250

export class LazyMount<T extends { system: Pick<FileSystem, 'answer'> }> {
  /** Undefined until the node has answered. */
  started: T | undefined
  readonly #start: () => Promise<T>
  readonly #journal: Pick<MountJournal, 'writings' | 'locks'>
  #attempt: Promise<T>

  /** @param start fails with UNAVAILABLE after a time without a node */
  constructor(start: () => Promise<T>, journal: Pick<MountJournal, 'writings' | 'locks'>) {
    this.#start = start
    this.#journal = journal
    this.#attempt = start()
  }

  /** @param retries tries again until there is a node. Requests that wait fail each time */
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

  answer(request: FuseRequest): AnswerParts | Promise<AnswerParts> {
    if (this.started !== undefined) return this.started.system.answer(request)
    const { operation } = request
    // The inodes of an earlier server stay until the end.
    if (operation === 'forget' || operation === 'batchForget') return undefined
    if (operation === 'flush' && this.#hasNothingToFlush(request.node)) return []
    // The data is only valid now.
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
