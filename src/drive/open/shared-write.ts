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
}

export class SharedWrite {
  readonly #write: Write
  readonly #locks: NodeLocks | undefined
  #uses = 0
  #isRetired = false

  static async open(
    writes: Pick<Writes, 'begin'>,
    { wanted, caller, locks, signal }: SharedWriteInit,
  ): Promise<SharedWrite> {
    const write = await writes.begin({ wanted, caller, signal })
    try {
      await locks?.bind(write.id)
    } catch (error) {
      write.close()
      throw error
    }
    return new SharedWrite(write, locks)
  }

  private constructor(write: Write, locks: NodeLocks | undefined) {
    this.#write = write
    this.#locks = locks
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

  /** Ends the shared write after the work that uses it now. */
  retire(): void {
    if (this.#isRetired) return
    this.#isRetired = true
    this.#endIfUnused()
  }

  #endIfUnused(): void {
    if (!this.#isRetired || this.#uses > 0) return
    const close = () => {
      this.#write.close()
      this.#locks?.unbind(this.#write.id)
    }
    this.#write.finish().then(close, close)
  }
}
