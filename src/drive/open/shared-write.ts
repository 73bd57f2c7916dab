/** One write that several open files share. */

import type { Caller } from '../../metadata/index.js'
import type { WantedCopies, Write, Writes } from '../../write/index.js'
import type { NodeLocks } from './node-locks.js'

export interface SharedWriteInit {
  wanted: WantedCopies
  caller: Caller | undefined
  /** If they are lost, the shared write can't commit anything more. */
  locks?: NodeLocks | undefined
  signal: AbortSignal
  /** Called when the write is closed. */
  onEnd(): void
}

export class SharedWrite {
  readonly #write: Write
  readonly #init: SharedWriteInit
  #uses = 0
  #isRetired = false
  #ending: Promise<void> | undefined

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

  /** Work that fails because the write is over can be repeated with a new shared write. */
  get hasFailed(): boolean {
    return this.#write.hasFailed
  }

  async use<T>(work: (write: Write) => Promise<T>): Promise<T> {
    this.#uses++
    try {
      return await work(this.#write)
    } finally {
      this.#uses--
      this.#endIfUnused()
    }
  }

  /** Ends the shared write after the work that uses it now. Waits for that only if there is none. Never rejects. */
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
