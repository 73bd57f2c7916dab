/** A write transaction that the commits of several open files share. */

import type { Caller } from '../../metadata/index.js'
import type { WantedCopies, Write, Writes } from '../../write/index.js'
import type { NodeLocks } from './node-locks.js'

export interface SharedWriteInit {
  wanted: WantedCopies
  caller: Caller | undefined
  /** The locks that fence the write. If they are lost, the write cannot commit anything more. */
  locks?: NodeLocks | undefined
  signal: AbortSignal
  /** Called when the write is closed. */
  onEnd(): void
}

/**
 * Tracks the users of a shared write, and finishes the write once it has been retired and is no
 * longer in use.
 */
export class SharedWrite {
  readonly #write: Write
  readonly #init: SharedWriteInit
  #uses = 0
  #isRetired = false
  #ending: Promise<void> | undefined

  /** Starts a write and, if `init.locks` is set, binds it to this node's lock session. */
  static async open(writes: Pick<Writes, 'begin'>, init: SharedWriteInit): Promise<SharedWrite> {
    const { wanted, caller, locks, signal } = init
    const write = await writes.begin({ wanted, caller, signal })
    try {
      await locks?.bind(write.id)
    } catch (error) {
      write.close()
      throw error
    }
    return new SharedWrite(write, init)
  }

  private constructor(write: Write, init: SharedWriteInit) {
    this.#write = write
    this.#init = init
  }

  /**
   * Whether the write has failed. Work that failed for this reason can be retried with a new shared
   * write.
   */
  get hasFailed(): boolean {
    return this.#write.hasFailed
  }

  /** Runs `work` with the write, and keeps the write open until `work` settles. */
  async use<T>(work: (write: Write) => Promise<T>): Promise<T> {
    this.#uses++
    try {
      return await work(this.#write)
    } finally {
      this.#uses--
      this.#endIfUnused()
    }
  }

  /**
   * Retires the write, so that it finishes as soon as its current users are done. Waits for the
   * write to finish only if it is not in use. Never rejects.
   */
  async retire(): Promise<void> {
    this.#isRetired = true
    this.#endIfUnused()
    await this.#ending
  }

  #endIfUnused(): void {
    if (!this.#isRetired || this.#uses > 0) return
    const close = () => {
      this.#write.close()
      this.#init.locks?.unbind(this.#write.id)
      this.#init.onEnd()
    }
    this.#ending ??= this.#write.finish().then(close, close)
  }
}
