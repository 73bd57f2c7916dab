import { type Entry, entryBytes } from '../core/types.js'
import type { StateMachine } from '../state-machine.js'

/**
 * Maximum total size, in bytes, of the entries in one `apply` call, so that a long backlog doesn't
 * block the event loop.
 */
const APPLY_BYTES_MAX = 4 * 2 ** 20

export interface ApplierInit {
  /** Called after each batch has been applied, in log order. */
  applied: (entries: readonly Entry[], results: readonly (Uint8Array | undefined)[]) => void
  /** Called if the state machine fails. Nothing is applied after that. */
  failed: (error: unknown) => void
}

/**
 * Applies committed entries in order, one batch at a time, while the runner continues with other
 * work.
 */
export class Applier {
  readonly #machine: Pick<StateMachine, 'apply'>
  readonly #init: ApplierInit
  #queue: Entry[] = []
  /** Total size, in bytes, of the entries that have been pushed but not yet applied. */
  #backlogBytes = 0
  #running: Promise<void> | undefined
  #stopped = false

  constructor(machine: Pick<StateMachine, 'apply'>, init: ApplierInit) {
    this.#machine = machine
    this.#init = init
  }

  /** Total size, in bytes, of the entries that are queued or being applied. */
  get backlogBytes(): number {
    return this.#backlogBytes
  }

  /**
   * Queues committed entries to be applied.
   * @param entries must directly follow the previously pushed entries
   */
  push(entries: Entry[]): void {
    if (entries.length === 0 || this.#stopped) return
    for (const entry of entries) this.#backlogBytes += entryBytes(entry)
    this.#queue = this.#queue.length === 0 ? entries : this.#queue.concat(entries)
    this.#running ??= this.#run()
  }

  /** Resolves when all queued entries have been applied, or the applier has stopped. */
  async idle(): Promise<void> {
    await this.#running
  }

  /** Stops the applier and drops the queued entries. A batch in progress runs to completion. */
  stop(): void {
    this.#stopped = true
    this.#queue = []
  }

  async #run(): Promise<void> {
    try {
      while (this.#queue.length > 0) {
        const entries = this.#next()
        const results = await this.#machine.apply(entries)
        for (const entry of entries) this.#backlogBytes -= entryBytes(entry)
        if (this.#stopped) break
        this.#init.applied(entries, results)
      }
    } catch (error) {
      this.stop()
      this.#init.failed(error)
    } finally {
      this.#running = undefined
    }
  }

  #next(): Entry[] {
    const queue = this.#queue
    let bytes = 0
    let count = 0
    while (count < queue.length) {
      bytes += entryBytes(queue[count]!)
      if (bytes > APPLY_BYTES_MAX && count > 0) break
      count++
    }
    this.#queue = queue.slice(count)
    return count === queue.length ? queue : queue.slice(0, count)
  }
}
