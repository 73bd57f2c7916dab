import { type DpsError, raceSignal } from '../../base/index.js'
import type { ReadState } from '../core/types.js'

/** Maximum number of concurrent ReadIndex rounds. Additional callers share the next round. */
const ROUNDS_MAX = 4

interface Reader {
  /** The tick at which the read times out. */
  deadline: number
  resolve: (index: number) => void
  reject: (reason: unknown) => void
}

/** A group of callers that share one ReadIndex request. All of them arrived before it was sent. */
interface Group {
  readers: Reader[]
  /**
   * The contexts of the request and its retries. A reply to any of them is valid, because each was
   * sent after all callers had arrived.
   */
  contexts: string[]
  askedAt: number
}

export interface ReadBarriersInit {
  /** Prefix that makes read contexts unique across members and restarts. */
  nonce: string
  /** Number of ticks after which a ReadIndex request without a reply is retried. */
  retryTicks: number
  timeoutTicks: number
  /**
   * Sends a ReadIndex request with the given context.
   * @returns false if that is not possible right now
   */
  ask: (context: string) => boolean
  /** Returns the last applied index that is visible to reads. */
  appliedIndex: () => number
  timedOut: () => DpsError
}

/**
 * Provides barriers for linearizable reads. Each barrier resolves once the local state includes
 * everything that was committed when it was requested. Reads that arrive together share a round,
 * and lost requests are retried.
 */
export class ReadBarriers {
  readonly #init: ReadBarriersInit
  /** Reads for which no ReadIndex round has been started yet. */
  #waiting: Reader[] = []
  /**
   * The groups of readers that have an outstanding ReadIndex request, keyed by each of their
   * request contexts.
   */
  readonly #asked = new Map<string, Group>()
  /**
   * The groups of readers that have an outstanding ReadIndex request, each listed once, oldest
   * first.
   */
  #groups: Group[] = []
  /** Confirmed reads that are waiting for the state machine to apply their index. */
  #confirmed: { index: number; readers: Reader[] }[] = []
  #counter = 0
  #now = 0

  constructor(init: ReadBarriersInit) {
    this.#init = init
  }

  /** Whether any read is waiting and may still time out. */
  get pending(): boolean {
    return this.#waiting.length + this.#groups.length + this.#confirmed.length > 0
  }

  /** Waits until a linearizable read can be served locally, and resolves with its read index. */
  wait(signal?: AbortSignal): Promise<number> {
    const { timeoutTicks } = this.#init
    const promise = new Promise<number>((resolve, reject) => {
      this.#waiting.push({ deadline: this.#now + timeoutTicks, resolve, reject })
    })
    return raceSignal(promise, signal)
  }

  /**
   * Starts a ReadIndex round for the waiting reads, unless too many rounds are already in progress.
   */
  startRound(): void {
    if (this.#waiting.length === 0 || this.#groups.length >= ROUNDS_MAX) return
    const group: Group = { readers: this.#waiting, contexts: [], askedAt: this.#now }
    if (!this.#ask(group)) return
    this.#waiting = []
    this.#groups.push(group)
  }

  #ask(group: Group): boolean {
    const context = `${this.#init.nonce}/${++this.#counter}`
    if (!this.#init.ask(context)) return false
    group.askedAt = this.#now
    group.contexts.push(context)
    this.#asked.set(context, group)
    return true
  }

  /**
   * Accepts ReadIndex results from the core. The matching reads resolve once their index has been
   * applied.
   */
  confirm(reads: readonly ReadState[]): void {
    for (const { context, index } of reads) {
      const group = this.#asked.get(context)
      if (group === undefined) continue
      this.#forget(group)
      this.#confirmed.push({ index, readers: group.readers })
    }
    if (reads.length > 0) this.applied()
  }

  #forget(group: Group): void {
    for (const context of group.contexts) this.#asked.delete(context)
    this.#groups = this.#groups.filter((other) => other !== group)
  }

  /** Resolves the confirmed reads whose index has now been applied. */
  applied(): void {
    if (this.#confirmed.length === 0) return
    const applied = this.#init.appliedIndex()
    const pending = []
    for (const confirmed of this.#confirmed) {
      if (confirmed.index > applied) pending.push(confirmed)
      else for (const { resolve } of confirmed.readers) resolve(confirmed.index)
    }
    this.#confirmed = pending
  }

  /**
   * Requeues the readers of all outstanding ReadIndex requests, so that they share one new request.
   * Called when the leader changes, because the old leader will not reply.
   */
  restart(): void {
    const groups = this.#groups
    for (const group of groups) this.#forget(group)
    this.#waiting = [...groups.flatMap(({ readers }) => readers), ...this.#waiting]
  }

  /**
   * Advances time by one tick: retries requests that have had no reply, and rejects reads that have
   * timed out.
   */
  tick(): void {
    this.#now++
    for (const group of this.#groups) {
      if (this.#now - group.askedAt >= this.#init.retryTicks) this.#ask(group)
      group.readers = this.#withoutExpired(group.readers)
      if (group.readers.length === 0) this.#forget(group)
    }
    this.#waiting = this.#withoutExpired(this.#waiting)
    for (const confirmed of this.#confirmed)
      confirmed.readers = this.#withoutExpired(confirmed.readers)
  }

  /**
   * Rejects the readers that have timed out, and returns the rest. `readers` must be sorted by
   * deadline.
   */
  #withoutExpired(readers: Reader[]): Reader[] {
    let late = 0
    while (late < readers.length && readers[late]!.deadline <= this.#now) {
      readers[late++]!.reject(this.#init.timedOut())
    }
    return late === 0 ? readers : readers.slice(late)
  }

  /** Rejects all pending reads, whether or not they have been confirmed. */
  abandon(error: () => DpsError): void {
    this.restart()
    const confirmed = this.#confirmed.flatMap(({ readers }) => readers)
    for (const { reject } of [...this.#waiting, ...confirmed]) reject(error())
    this.#waiting = []
    this.#confirmed = []
  }
}
