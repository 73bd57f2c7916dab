/**
 * Backpressure for full disks. A put waits while garbage is collected, extents are compacted and
 * files move to the overflow vault, and fails only when no more space can be expected. See
 * docs/internals/healing.md#backpressure.
 */
import { DiskFullError, DpsError, PacedWorker, type Part } from '../../base/index.js'
import type { WorkerComponents } from '../../observability/index.js'
import type { ChunkPutOptions, FreeSpaceQueue, Lease, NewChunk } from '../../store/index.js'

export interface OverflowOutlook {
  /** Name of the overflow vault. */
  name: string
  /** Reason why files are not moving to the vault, if it is known. */
  failure?: string | undefined
  /** False if this node has no files that are eligible to move to the vault. */
  canMove: boolean
}

export interface WaitingPutsComponents extends WorkerComponents {
  /**
   * Frees garbage and cached data.
   * @returns the number of bytes freed
   */
  collect(): Promise<number>
  /** Returns a counter that changes whenever there may be new garbage. */
  changes(): number
  /** Returns false if no disk is working, in which case waiting would not help. */
  canStore(): boolean
  /**
   * Requests that files be moved to the overflow vault.
   * @returns undefined if there is no vault that accepts them
   */
  overflow(): Promise<OverflowOutlook | undefined>
  /**
   * Requests that the space of removed files be reclaimed, and returns whether there is any that
   * could be.
   * @default there is none
   */
  compact?(): boolean
}

/** Interval at which the put at the head of the queue is retried. */
const POLL_MS = 100
/**
 * Interval at which garbage collection is repeated even if nothing has changed, because leases
 * expire without any observable change.
 */
const COLLECT_MS = 1000
/**
 * Time with no files eligible for offloading after which waiting puts fail permanently. The delay
 * allows for extents that are about to be committed or have just left the node.
 */
const IMMOVABLE_MS = 3000
/**
 * Maximum time that puts wait without any space being freed, if the overflow vault is known to be
 * failing.
 */
const FAILING_PATIENCE_MS = 30_000
/**
 * Maximum time that puts wait without any space being freed, if no failure is known. A single
 * offloading step can take this long on a slow connection.
 */
const PATIENCE_MS = 10 * 60_000
/** Maximum time that puts wait for compaction without any space being freed. */
const COMPACTION_PATIENCE_MS = 60_000
/**
 * Time without a rejected put after which the stall timer resets. Other nodes retry their puts
 * sooner than this.
 */
const CALM_MS = 15_000
/** Maximum size of a put that may bypass the queue if it fits on the disk. */
const SMALL_BYTES = 256 * 1024
/**
 * Interval between releases of space above which waiting puts are paced evenly, so that no client
 * hits its idle timeout.
 */
const PACED_FROM_MS = 5_000
const PACED_MS_MAX = 2 * 60_000
/**
 * Period over which newly freed space is handed out to puts, as a fraction of the last interval
 * between releases of space. It is below 1 so that the rate can increase again.
 */
const PACED_SHARE = 0.8

interface Waiter {
  bytes: number
  isBackground: boolean
  /**
   * Number of garbage collections that had started when the put was queued. Only a later collection
   * can prove that there is nothing to free.
   */
  collections: number
  /**
   * Attempts the put and settles its promise. If the disk is still full, returns the
   * `DiskFullError` instead and leaves the put waiting. Only the last attempt may use the reserve.
   */
  attempt(isLast?: boolean): Promise<DiskFullError | undefined>
  fail(error: unknown): void
}

/** Queues the puts that hit a full disk, and retries them in order as space is freed. */
export class WaitingPuts implements Part, FreeSpaceQueue {
  readonly serviceId = 'room'
  readonly #components: WaitingPutsComponents
  readonly #worker: PacedWorker
  /** The waiting puts, in arrival order. */
  readonly #waiters = new Set<Waiter>()
  /** The leases of rewrites that have waited for a collection, and now use the reserve at once. */
  readonly #borrowers = new WeakSet<Lease>()
  #isRunning = false
  #collections = 0
  #isCollecting = false
  /** Result of the most recently finished collection. */
  #last = { number: 0, changes: 0, endedMs: 0, gainedBytes: 0, hasFailed: false }
  /**
   * The current stall, a period in which the disk rejects puts and no space is freed. It holds the
   * times of the first and the latest rejection.
   */
  #stall: { sinceMs: number; lastMs: number; immovableSinceMs?: number | undefined } | undefined
  /** Start and end time of the previous stall. */
  #stalled = { sinceMs: 0, untilMs: 0 }
  #pace = { forMs: 0, untilMs: 0, msPerByte: 0, nextMs: 0 }

  constructor(components: WaitingPutsComponents) {
    this.#components = components
    this.#worker = new PacedWorker(components, () => this.#serve(), {
      name: 'room',
      retryMinMs: POLL_MS,
      retryMaxMs: COLLECT_MS,
    })
  }

  /** Starts the worker that retries waiting puts. */
  async start(): Promise<void> {
    this.#isRunning = true
    this.#worker.start()
  }

  /** Stops the worker and fails all waiting puts with UNAVAILABLE. */
  async stop(): Promise<void> {
    this.#isRunning = false
    await this.#worker.stop()
    const error = new DpsError('UNAVAILABLE', 'the node is stopping', { reason: 'NODE_STOPPING' })
    for (const waiter of this.#waiters) waiter.fail(error)
  }

  /** Whether any put is waiting for free space. */
  get isWaiting(): boolean {
    return this.#waiters.size > 0
  }

  /**
   * Runs `put`, and queues it for retry if the disk is full. A large put also queues behind those
   * that are already waiting.
   *
   * @throws the `DiskFullError` from `put` if no space will become available
   * @throws UNAVAILABLE with the reason OVERFLOW_AWAY if the overflow vault is not freeing any
   *   space at the moment
   * @throws RESOURCE_EXHAUSTED with the reason MAKING_ROOM after `options.waitMs`
   */
  admit<T>(
    put: (mayUseReserve?: boolean) => Promise<T>,
    chunks: readonly NewChunk[],
    options: ChunkPutOptions,
  ): Promise<T> {
    const isQueuing = this.isWaiting || (this.#pace.forMs > 0 && this.#now < this.#pace.untilMs)
    const { reserveShare, lease } = options
    // A rewrite that frees space doesn't queue behind the puts that are waiting for that space.
    if (isQueuing && this.#isRunning && !reserveShare && bytesOf(chunks) > SMALL_BYTES)
      return this.#wait(put, chunks, options)
    return put(lease !== undefined && this.#borrowers.has(lease)).catch((error) => {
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
    put: (mayUseReserve?: boolean) => Promise<T>,
    chunks: readonly NewChunk[],
    { signal, waitMs, isBackground = false, reserveShare, lease }: ChunkPutOptions,
  ): Promise<T> {
    signal?.throwIfAborted()
    if (waitMs === 0) throw makingRoom()
    let resolve: (result: T) => void
    let reject: (error: unknown) => void
    const promise = new Promise<T>((...both) => {
      ;[resolve, reject] = both
    })
    /**
     * The attempt in flight. It must finish before the put is rejected, because the caller may then
     * reuse its buffers.
     */
    let attempting: Promise<unknown> = Promise.resolve()
    const waiter: Waiter = {
      bytes: bytesOf(chunks),
      isBackground,
      collections: this.#collections,
      attempt: (isLast) => {
        if (isLast && reserveShare && lease) this.#borrowers.add(lease)
        const attempt = put(isLast).then(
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
        return POLL_MS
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

  /**
   * Fails the waiting puts for which no space can be expected. Call it after a collection that
   * freed almost nothing.
   */
  async #failHopeless(): Promise<void> {
    const { number, hasFailed } = this.#last
    const served = [...this.#waiters].filter(({ collections }) => collections < number)
    if (served.length === 0) return
    const stall = this.#stall!
    const vault = await this.#components.overflow().catch(() => undefined)
    const nowMs = this.#now
    stall.immovableSinceMs = vault?.canMove ? undefined : (stall.immovableSinceMs ?? nowMs)
    // If the collection failed, files that have already moved may still be taking up space here.
    const isImmovable = !hasFailed && nowMs - (stall.immovableSinceMs ?? nowMs) >= IMMOVABLE_MS
    const stalledMs = nowMs - stall.sinceMs
    const patienceMs = vault?.failure || hasFailed ? FAILING_PATIENCE_MS : PATIENCE_MS
    const awaitsCompaction = stalledMs < COMPACTION_PATIENCE_MS && this.#components.compact?.()
    for (const waiter of served) {
      if (awaitsCompaction && !waiter.isBackground) continue
      const isFinal = vault === undefined || isImmovable || waiter.isBackground
      if (!this.#waiters.has(waiter) || (!isFinal && stalledMs < patienceMs)) continue
      // This put may be smaller than the one at the head of the queue, so it gets a last attempt.
      const refusal = await waiter.attempt(true)
      if (refusal !== undefined) waiter.fail(isFinal ? refusal : overflowAway(vault, refusal))
    }
  }

  /** Runs one garbage collection, records its result and wakes the worker. Never rejects. */
  async #collect(): Promise<void> {
    const { collect, changes, log } = this.#components
    this.#isCollecting = true
    const begun = { number: ++this.#collections, changes: changes() }
    const begunMs = this.#now
    const gainedBytes = await collect().catch((err) => {
      if (!this.#last.hasFailed) log.warn({ err }, 'could not free up space for a write')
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

  /**
   * Ends the current stall after a collection has freed space, and sets the pace at which that
   * space is handed out.
   * @param begunMs when the collection started. Puts may have used some of the freed space since
   *   then.
   */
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
  const message = 'the disk is full, and the node is freeing up space'
  return new DpsError('RESOURCE_EXHAUSTED', message, { reason: 'MAKING_ROOM' })
}

function overflowAway({ name, failure }: OverflowOutlook, cause: DiskFullError): DpsError {
  const why = failure === undefined ? '' : `: ${failure}`
  return new DpsError(
    'UNAVAILABLE',
    `the disk is full, and moving files to the vault '${name}' is not freeing any space${why}`,
    { cause, reason: 'OVERFLOW_AWAY', hint: 'try again later; see: dps-node vault status' },
  )
}
