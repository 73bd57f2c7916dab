/**
 * What the commits of one caller's open files share for a moment: a change for `undo`, and a write
 * for those that the intake can't take. These are files that are large or changed in place, and
 * locked files. The cluster fences locks by transaction, and binding one costs a command, which a
 * database should not pay for each commit.
 */

import type { Caller } from '../../metadata/index.js'
import { SharedChange, type WantedCopies, type Write, type Writes } from '../../write/index.js'
import type { NodeLocks } from './node-locks.js'

export interface SharedWriteInit {
  wanted: WantedCopies
  caller: Caller | undefined
  /** The locks that fence the write. If they are lost, the write cannot commit anything more. */
  locks?: NodeLocks | undefined
  signal: AbortSignal
}

/** Starts a write on its first use, and finishes it once it has been retired and is no longer used. */
export class SharedWrite {
  readonly change = new SharedChange()
  readonly init: SharedWriteInit
  readonly #writes: Pick<Writes, 'begin'>
  #opening: Promise<Write> | undefined
  #write: Write | undefined
  #uses = 0
  #isRetired = false
  #ending: Promise<void> | undefined

  constructor(writes: Pick<Writes, 'begin'>, init: SharedWriteInit) {
    this.#writes = writes
    this.init = init
  }

  get isRetired(): boolean {
    return this.#isRetired
  }

  /**
   * Whether the write has failed. Work that failed for this reason can be retried with a new shared
   * write.
   */
  get hasFailed(): boolean {
    return this.#write?.hasFailed ?? false
  }

  /**
   * Runs `work` with the write, and keeps the write open until `work` settles. Must not be called
   * after {@link retire}.
   *
   * @throws FAILED_PRECONDITION if the locks have been lost; the errors of `work`
   */
  async use<T>(work: (write: Write) => Promise<T>): Promise<T> {
    this.#uses++
    try {
      this.#opening ??= this.#open().catch((error) => {
        this.#opening = undefined
        throw error
      })
      this.#write = await this.#opening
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

  async #open(): Promise<Write> {
    const { locks, ...init } = this.init
    const write = await this.#writes.begin({ ...init, change: this.change })
    try {
      await locks?.bind(write.id)
    } catch (error) {
      write.close()
      throw error
    }
    return write
  }

  #endIfUnused(): void {
    const write = this.#write
    if (write === undefined || !this.#isRetired || this.#uses > 0) return
    const close = () => {
      write.close()
      this.init.locks?.unbind(write.id)
    }
    this.#ending ??= write.finish().then(close, close)
  }
}
