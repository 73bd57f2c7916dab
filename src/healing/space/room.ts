/**
 * Back-pressure: a put to a full disk waits while garbage is collected, and while files move to the overflow vault. It
 * fails only when no more room will come. See docs/decisions/0145-back-pressure.md.
 */
import { DiskFullError, DpsError, PacedWorker, type Part } from '../../base/index.js'
import type { WorkerComponents } from '../../observability/index.js'
import type { ChunkPutOptions, NewChunk, RoomQueue } from '../../store/index.js'

export interface OverflowOutlook {
  /** The name of the vault. */
  name: string
  /** Why files don't move there, if that is known. */
  failure?: string | undefined
  /** False if this node has nothing that may move. */
  canMove: boolean
}

export interface WaitingPutsComponents extends WorkerComponents {
  /** Frees the garbage and the cache. @returns the bytes that were gained */
  collect(): Promise<number>
  /** Returns another number whenever there may be new garbage. */
  changes(): number
  /** False if no disk works. Then waiting doesn't help. */
  canStore(): boolean
  /** Asks for files to move away. @returns undefined if there is no vault that takes them */
  overflow(): Promise<OverflowOutlook | undefined>
}

/** Interval at which the first waiting put is tried again. */
const LOOK_MS = 100
/** Leases end without a change that could be seen. */
const COLLECT_MS = 1000
/** Puts fail finally if nothing could move for this long. Extents may just be on their way to their commit, or have left. */
const IMMOVABLE_MS = 3000
/** Puts fail if no room was gained for this long, and the vault is known to fail. */
const FAILING_PATIENCE_MS = 30_000
/** The same if no reason is known. One step may take this long on a slow line. */
const PATIENCE_MS = 10 * 60_000
/** After this long without a refusal, the patience begins anew. Other nodes repeat their puts sooner. */
const CALM_MS = 15_000
/** Puts up to this size pass the queue if they fit. */
const SMALL_BYTES = 256 * 1024
/** If room comes at longer intervals, it is handed out evenly, so that no client's idle timeout fires. */
const PACED_FROM_MS = 5_000
const PACED_MS_MAX = 2 * 60_000
/** It is handed out in this share of the last interval, so that the pace can rise again. */
const PACED_SHARE = 0.8

interface Waiter {
  bytes: number
  isBackground: boolean
  /** The number of collections that had begun when it came. Only a later one can show that nothing can be freed. */
  collections: number
  /** Settles the put, unless the disk is full: then it returns that error. */
  attempt(): Promise<DiskFullError | undefined>
  fail(error: unknown): void
}

export class WaitingPuts implements Part, RoomQueue {
  readonly serviceId = 'room'
  readonly #components: WaitingPutsComponents
  readonly #worker: PacedWorker
  /** In the order in which they came. */
  readonly #waiters = new Set<Waiter>()
  #isRunning = false
  #collections = 0
  #isCollecting = false
  /** The last collection that has ended. */
  #last = { number: 0, changes: 0, endedMs: 0, gainedBytes: 0, hasFailed: false }
  /** Since when the disk refuses puts and no room was gained, and when it last refused one. */
  #stall: { sinceMs: number; lastMs: number; immovableSinceMs?: number | undefined } | undefined
  /** The last stall that has ended. */
  #stalled = { sinceMs: 0, untilMs: 0 }
  #pace = { forMs: 0, untilMs: 0, msPerByte: 0, nextMs: 0 }

  constructor(components: WaitingPutsComponents) {
    this.#components = components
    this.#worker = new PacedWorker(components, () => this.#serve(), {
      name: 'room',
      retryMinMs: LOOK_MS,
      retryMaxMs: COLLECT_MS,
    })
  }

  async start(): Promise<void> {
    this.#isRunning = true
    this.#worker.start()
  }

  async stop(): Promise<void> {
    this.#isRunning = false
    await this.#worker.stop()
    const error = new DpsError('UNAVAILABLE', 'the node is stopping', { reason: 'NODE_STOPPING' })
    for (const waiter of this.#waiters) waiter.fail(error)
  }

  get isWaiting(): boolean {
    return this.#waiters.size > 0
  }

  /**
   * @throws the `DiskFullError` of `put` if no room will come; UNAVAILABLE with the reason OVERFLOW_AWAY if none comes
   * now; RESOURCE_EXHAUSTED with the reason MAKING_ROOM after `options.waitMs`
   */
  admit<T>(
    put: () => Promise<T>,
    chunks: readonly NewChunk[],
    options: ChunkPutOptions,
  ): Promise<T> {
    const isQueuing = this.isWaiting || (this.#pace.forMs > 0 && this.#now < this.#pace.untilMs)
    if (isQueuing && this.#isRunning && bytesOf(chunks) > SMALL_BYTES)
      return this.#wait(put, chunks, options)
    return put().catch((error) => {
      if (!this.#mayPass(error)) throw error
      return this.#wait(put, chunks, options)
    })
  }

  get #now(): number {
    return this.#components.clock.monotonicMs()
  }

  #mayPass(error: unknown): error is DiskFullError {
    return error instanceof DiskFullError && this.#isRunning && this.#components.canStore()
  }

  async #wait<T>(
    put: () => Promise<T>,
    chunks: readonly NewChunk[],
    { signal, waitMs, isBackground = false }: ChunkPutOptions,
  ): Promise<T> {
    signal?.throwIfAborted()
    if (waitMs === 0) throw makingRoom()
    let resolve: (result: T) => void
    let reject: (error: unknown) => void
    const promise = new Promise<T>((...both) => {
      ;[resolve, reject] = both
    })
    /** The caller may reuse its bytes once the put has failed, so an attempt must end before that. */
    let attempting: Promise<unknown> = Promise.resolve()
    const waiter: Waiter = {
      bytes: bytesOf(chunks),
      isBackground,
      collections: this.#collections,
      attempt: () => {
        const attempt = put().then(
          (result) => {
            this.#waiters.delete(waiter)
            return void resolve(result)
          },
          (error) => (this.#mayPass(error) ? error : void waiter.fail(error)),
        )
        attempting = attempt
        return attempt
      },
      fail: (error) => {
        this.#waiters.delete(waiter)
        void attempting.then(() => reject(error))
      },
    }
    const onAbort = () => waiter.fail(signal!.reason)
    signal?.addEventListener('abort', onAbort, { once: true })
    const { timers } = this.#components
    const cancel = waitMs && timers.after(waitMs, () => waiter.fail(makingRoom()))
    this.#waiters.add(waiter)
    this.#worker.wake()
    try {
      return await promise
    } finally {
      signal?.removeEventListener('abort', onAbort)
      if (cancel) cancel()
    }
  }

  async #serve(): Promise<number | undefined> {
    for (const waiter of this.#waiters) {
      const pace = this.#pace
      const pauseMs = Math.min(pace.nextMs, pace.untilMs) - this.#now
      if (pauseMs > 0) return pauseMs
      if ((await waiter.attempt()) !== undefined) {
        await this.#onRefusal()
        return LOOK_MS
      }
      this.#endStall()
      pace.nextMs += waiter.bytes * pace.msPerByte
    }
    return undefined
  }

  async #onRefusal(): Promise<void> {
    const nowMs = this.#now
    if (this.#stall === undefined || nowMs - this.#stall.lastMs > CALM_MS)
      this.#stall = { sinceMs: nowMs, lastMs: nowMs }
    this.#stall.lastMs = nowMs
    if (this.#isCollecting) return
    const last = this.#last
    const hasGained = last.gainedBytes > SMALL_BYTES
    if (!hasGained) await this.#failHopeless()
    const isUnserved = [...this.#waiters].some(({ collections }) => collections >= last.number)
    const hasChanged = this.#components.changes() !== last.changes
    const isDue = hasGained || hasChanged || nowMs - last.endedMs >= COLLECT_MS
    if (this.isWaiting && (isUnserved || isDue)) void this.#collect()
  }

  /** Call it after a collection that has gained next to nothing. */
  async #failHopeless(): Promise<void> {
    const { number, hasFailed } = this.#last
    const served = [...this.#waiters].filter(({ collections }) => collections < number)
    if (served.length === 0) return
    const stall = this.#stall!
    const vault = await this.#components.overflow().catch(() => undefined)
    const nowMs = this.#now
    stall.immovableSinceMs = vault?.canMove ? undefined : (stall.immovableSinceMs ?? nowMs)
    // What has moved may still be here, because it can't be collected now.
    const isImmovable = !hasFailed && nowMs - (stall.immovableSinceMs ?? nowMs) >= IMMOVABLE_MS
    const stalledMs = nowMs - stall.sinceMs
    const patienceMs = vault?.failure || hasFailed ? FAILING_PATIENCE_MS : PATIENCE_MS
    for (const waiter of served) {
      const isFinal = vault === undefined || isImmovable || waiter.isBackground
      if (!this.#waiters.has(waiter) || (!isFinal && stalledMs < patienceMs)) continue
      // It may be smaller than the first one.
      const refusal = await waiter.attempt()
      if (refusal !== undefined) waiter.fail(isFinal ? refusal : overflowAway(vault, refusal))
    }
  }

  /** Never rejects. */
  async #collect(): Promise<void> {
    const { collect, changes, log } = this.#components
    this.#isCollecting = true
    const begun = { number: ++this.#collections, changes: changes() }
    const begunMs = this.#now
    const gainedBytes = await collect().catch((err) => {
      if (!this.#last.hasFailed) log.warn({ err }, 'could not make room for a write')
      return undefined
    })
    const hasFailed = gainedBytes === undefined
    this.#last = { ...begun, endedMs: this.#now, gainedBytes: gainedBytes ?? 0, hasFailed }
    this.#isCollecting = false
    if (gainedBytes !== undefined && gainedBytes > SMALL_BYTES) this.#onGain(gainedBytes, begunMs)
    this.#worker.wake()
  }

  #endStall(): void {
    if (this.#stall === undefined) return
    this.#stalled = { sinceMs: this.#stall.sinceMs, untilMs: this.#stall.lastMs }
    this.#stall = undefined
  }

  /** @param begunMs when the collection began. Puts may have got some of the room since */
  #onGain(bytes: number, begunMs: number): void {
    const nowMs = this.#now
    this.#endStall()
    const { sinceMs, untilMs } = this.#stalled
    const stalledMs = untilMs + COLLECT_MS >= begunMs ? untilMs - sinceMs : 0
    const before = this.#pace
    const intervalMs = stalledMs + (sinceMs < before.untilMs + COLLECT_MS ? before.forMs : 0)
    const isSlow = stalledMs >= COLLECT_MS && intervalMs >= PACED_FROM_MS
    const forMs = isSlow ? Math.min(PACED_MS_MAX, PACED_SHARE * intervalMs) : 0
    this.#pace = { forMs, untilMs: nowMs + forMs, msPerByte: forMs / bytes, nextMs: nowMs }
  }
}

function bytesOf(chunks: readonly NewChunk[]): number {
  return chunks.reduce((sum, { bytes }) => sum + bytes.length, 0)
}

function makingRoom(): DpsError {
  const message = 'the disk is full, and the node is making room'
  return new DpsError('RESOURCE_EXHAUSTED', message, { reason: 'MAKING_ROOM' })
}

function overflowAway({ name, failure }: OverflowOutlook, cause: DiskFullError): DpsError {
  const why = failure === undefined ? '' : `: ${failure}`
  return new DpsError(
    'UNAVAILABLE',
    `the disk is full, and moving files to the vault '${name}' makes no room now${why}`,
    { cause, reason: 'OVERFLOW_AWAY', hint: 'try again later; see: dps-node vault status' },
  )
}
