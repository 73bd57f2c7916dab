/** Garbage collection: frees unneeded chunks on demand and at regular intervals. */

import {
  type AbortOptions,
  childController,
  DISK_REST_MS,
  DpsError,
  hasPassedMultipleOf,
  type MonotonicClock,
  PacedWorker,
  type Part,
  SerialQueue,
  systemTime,
  type Timers,
} from '../../base/index.js'
import type { Digest } from '../../content/index.js'
import { type Log, silentLog } from '../../observability/index.js'
import {
  type ChunkInfo,
  type ChunkStore,
  garbage,
  type Lease,
  type References,
  type Sweep,
} from '../../store/index.js'
import type { CachedContents } from './cached-contents.js'
import type { LastCopies } from './last-copies.js'

/**
 * `checked` and `total` count chunks. In the summary, `chunks` and `bytes` are what was freed (in a dry run: what would
 * be), and `reclaimedBytes` is the space that went back to the disk.
 */
export type CollectEvent =
  | { type: 'progress'; checked: number; total: number }
  | {
      type: 'summary'
      chunks: number
      bytes: number
      reclaimedBytes: number
      leased: LeasedSpace[]
      /** In a dry run with `former`: the contents that it would release. `chunks` and `bytes` don't count them. */
      formerContents?: number
    }

/** Chunks without references that a lease still protects. */
export interface LeasedSpace {
  /** Operation that holds the lease, for example `get`, `publish`, `put`, or `upload` for one of a peer. */
  purpose: string
  /** CID of a get, path of a publish; empty for other operations. */
  subject: string
  chunks: number
  bytes: number
  /** When the lease expires, in milliseconds since the epoch. */
  untilMs: number
  /** True while the operation still runs: these chunks can't be freed. */
  isRunning: boolean
}

export interface CollectorComponents {
  store: Pick<ChunkStore, 'list' | 'damaged' | 'collect' | 'reclaim' | 'stats'>
  references: Pick<
    References,
    | 'settle'
    | 'referenced'
    | 'sweep'
    | 'expire'
    | 'former'
    | 'releaseFormer'
    | 'suspendedLeases'
    | 'endShares'
  >
  log?: Log
  /**
   * Resolves when the references are complete, as far as this node can know. Rejects when that is
   * unknown.
   */
  settled?: (options: AbortOptions) => Promise<void>
  /** Called before a collection. Throws if the node must not free anything yet. @default always allowed */
  check?: (options: AbortOptions) => Promise<void>
  /** Tells which unreferenced chunks background runs may keep. @default all */
  cache?: Pick<CachedContents, 'find'>
  /** Tells which unreferenced chunks no collection may free, because files can't be read without them. @default none */
  lastCopies?: Pick<LastCopies, 'find'>
  /** Returns another number whenever there may be new garbage. Then the next background run comes sooner. */
  changes?: () => number
  /** Tries to free a little space on a full disk, because a collection begins with writes. */
  makeRoom?: () => Promise<unknown>
  time?: { clock: MonotonicClock; timers: Pick<Timers, 'after'> }
  /** True if this node has hardly any space left. Then it keeps no cache. */
  isNearlyFull?: () => boolean
  /** Called after chunks were freed. If it fails, the error is logged. */
  onFreed?: () => Promise<void>
}

export interface CollectOptions extends AbortOptions {
  /** Only counts the garbage and frees nothing. */
  dryRun?: boolean
  /** First releases the contents that former clusters placed on this node. */
  former?: boolean
  /** Also frees chunks that interrupted operations kept so that they can be resumed. */
  all?: boolean
  /** Also rewrites the store's files that contained the freed chunks, whatever that costs. */
  erases?: boolean
}

export interface CollectorInit {
  /** Longest time between two background runs; 0: only on demand. @default 0 */
  intervalMs?: number
  /**
   * Size of the cache that background runs keep, newest first, because it may be read
   * again. 0: a tenth of the disk. @default 0
   */
  cacheBytesMax?: number
}

const CACHE_SHARE = 10
/** Longest time between two background runs on a nearly full disk. */
const FULL_INTERVAL_MS = 60_000
/** Time between two background runs while files change. */
const CHANGED_INTERVAL_MS = 5 * 60_000
/** The same on a nearly full disk. The worker looks this often whether a run is due. */
const LOOK_MS = 5_000
/** Changes have ended when there was none for this long. */
const QUIET_MS = 10_000
/** Runs that come sooner take at most this share of the time. */
const SHARE = 0.02
const SHARE_IF_FULL = 0.2
/** Garbage is summed up for each such part of the log, to find out how much of it is how old. */
const AGE_STEP = 64 * 1024 * 1024
const PROGRESS_EVERY_CHUNKS = 4096

interface Totals {
  chunks: number
  bytes: number
}

export class Collector implements Part {
  readonly serviceId = 'collector'
  readonly #components: CollectorComponents
  readonly #log: Log
  readonly #intervalMs: number
  readonly #cacheBytesMax: number
  readonly #stopping = new AbortController()
  readonly #worker: PacedWorker
  /**
   * Runs collections one at a time, because a second one would find chunks that the first is
   * freeing.
   */
  readonly #collecting = new SerialQueue()
  readonly #clock: MonotonicClock
  #wasRefused = false
  #seen = { changes: 0, endsMs: Number.POSITIVE_INFINITY }
  /** The last background run. */
  #last = { endedMs: 0, tookMs: 0, changes: 0, wasFull: false }

  constructor(components: CollectorComponents, init: CollectorInit = {}) {
    this.#components = components
    this.#log = (components.log ?? silentLog).child({
      component: 'collector',
      service_id: this.serviceId,
    })
    this.#intervalMs = init.intervalMs ?? 0
    this.#cacheBytesMax = init.cacheBytesMax ?? 0
    const { time = systemTime } = components
    this.#clock = time.clock
    const context = { ...time, log: this.#log }
    this.#worker = new PacedWorker(context, (signal) => this.#collectInBackground(signal), {
      name: 'garbage-collection',
      retryMinMs: Math.min(LOOK_MS, this.#intervalMs),
      retryMaxMs: Math.min(CHANGED_INTERVAL_MS, this.#intervalMs),
      onError: (err) => this.#log.warn({ err }, 'could not collect garbage'),
    })
  }

  async start(): Promise<void> {
    this.#last.endedMs = this.#clock.monotonicMs()
    if (this.#intervalMs > 0) this.#worker.start(Math.min(LOOK_MS, this.#intervalMs))
  }

  async stop(): Promise<void> {
    this.#stopping.abort(new DpsError('CANCELLED', 'the collector is stopping'))
    await this.#worker.stop()
    await this.#collecting.close()
  }

  /** Call it when a write was refused. The next background run then comes within seconds, and keeps no cache. */
  collectSoon(): void {
    // Without background runs, nothing would end the hurry.
    this.#wasRefused = this.#intervalMs > 0
  }

  /** Runs `work` while no collection runs. */
  exclusive<T>(work: () => Promise<T>): Promise<T> {
    return this.#collecting.run(work)
  }

  async #collectInBackground(signal: AbortSignal): Promise<number> {
    const { references, settled, changes = () => 0 } = this.#components
    const isDue = this.#isDue(changes())
    const haveEnded = !isDue && this.#haveChangesEnded(changes())
    if (isDue || haveEnded) {
      // Ends the leases of finished and failed uploads. Without a quorum, the rest can be freed all the same.
      await settled?.({ signal }).catch(() => signal.throwIfAborted())
    }
    if (haveEnded) {
      // If this fails, for example on a full disk, the next run tries again and reports it.
      await this.#collecting
        .run(() => references.settle({ signal }))
        .catch(() => signal.throwIfAborted())
    }
    if (isDue) {
      const startedMs = this.#clock.monotonicMs()
      const before = { changes: changes(), wasFull: this.#isNearlyFull }
      const summary = await this.#collecting.run(() => this.#trim(signal))
      if (summary.chunks > 0) this.#log.info({ ...summary }, 'collected garbage')
      if (before.wasFull) this.#wasRefused = false
      const endedMs = this.#clock.monotonicMs()
      this.#last = { ...before, endedMs, tookMs: endedMs - startedMs }
    }
    return Math.min(LOOK_MS, this.#intervalMs)
  }

  /** True once after changes. Leases and reference counts that are written then don't wake the disk later. */
  #haveChangesEnded(changes: number): boolean {
    const nowMs = this.#clock.monotonicMs()
    if (changes !== this.#seen.changes) this.#seen = { changes, endsMs: nowMs + QUIET_MS }
    if (nowMs < this.#seen.endsMs) return false
    this.#seen.endsMs = Number.POSITIVE_INFINITY
    return true
  }

  #isDue(changes: number): boolean {
    const { endedMs, tookMs, ...last } = this.#last
    const hasChanged = changes !== last.changes
    let waitMs = this.#intervalMs
    if (this.#isNearlyFull) {
      const isUrgent = hasChanged || !last.wasFull
      waitMs = Math.max(isUrgent ? LOOK_MS : FULL_INTERVAL_MS, tookMs / SHARE_IF_FULL)
    } else if (hasChanged) waitMs = Math.max(CHANGED_INTERVAL_MS, tookMs / SHARE)
    // An idle node wakes its disks for all regular work at once.
    else if (hasPassedMultipleOf(Math.max(DISK_REST_MS, waitMs), this.#clock, endedMs)) return true
    return this.#clock.monotonicMs() - endedMs >= Math.min(waitMs, this.#intervalMs)
  }

  get #isNearlyFull(): boolean {
    return this.#wasRefused || this.#components.isNearlyFull?.() === true
  }

  /**
   * Frees everything that nothing keeps, then gives the space back to the disk. Progress events
   * count the checked chunks.
   *
   * @throws DATA_LOSS when a pinned manifest cannot be read: its children are unknown, so nothing
   * is freed.
   */
  async *collect(options: CollectOptions = {}): AsyncGenerator<CollectEvent> {
    const controller = childController(options.signal)
    const stop = () => controller.abort(this.#stopping.signal.reason)
    this.#stopping.signal.addEventListener('abort', stop, { once: true })
    const progress = new LatestProgress()
    try {
      const run = this.#collecting.run(() => this.#collect(controller.signal, progress, options))
      run.then(
        () => progress.end(),
        () => progress.end(),
      )
      yield* progress
      const totals = await run
      const former = options.dryRun && options.former && (await this.#countFormer(options))
      yield { type: 'summary', ...totals, ...former }
    } finally {
      controller.abort(new DpsError('CANCELLED', 'the caller stopped the collection'))
      this.#stopping.signal.removeEventListener('abort', stop)
      controller.dispose()
    }
  }

  async #countFormer({ signal }: AbortOptions): Promise<{ formerContents: number }> {
    let formerContents = 0
    for await (const cids of this.#components.references.former({ signal }))
      formerContents += cids.length
    return { formerContents }
  }

  async #collect(
    signal: AbortSignal,
    progress: LatestProgress,
    { dryRun = false, former = false, all = false, erases = false }: CollectOptions,
  ): Promise<Totals & { reclaimedBytes: number; leased: LeasedSpace[] }> {
    const { store, references, settled, check, makeRoom } = this.#components
    await makeRoom?.()
    if (!dryRun) await check?.({ signal })
    await settled?.({ signal })
    if (former && !dryRun) await references.releaseFormer({ signal })
    await references.expire({ signal })
    if (all && !dryRun) for (const lease of references.suspendedLeases()) await lease.release()
    if (!dryRun) await references.endShares({ signal })
    const leased = new Map<Lease, LeasedSpace>()
    progress.total = (await store.stats({ signal })).chunks
    return this.#sweep(signal, async (sweep) => {
      const onChecked = (chunks: number) => progress.add(chunks)
      const onLeased = ({ sizeBytes }: ChunkInfo, lease: Lease) => {
        const space = leased.get(lease) ?? spaceOf(lease)
        leased.set(lease, space)
        space.chunks++
        space.bytes += sizeBytes
      }
      const candidates = garbage(store, references, sweep, { signal, onChecked, onLeased })
      if (!dryRun) {
        const freed = await this.#free(candidates, sweep, signal, erases)
        return { ...freed, leased: [...leased.values()] }
      }
      const found: Totals = { chunks: 0, bytes: 0 }
      for await (const { sizeBytes } of candidates) {
        found.chunks++
        found.bytes += sizeBytes
      }
      const spaces = [...leased.values()]
      if (!all) return { ...found, reclaimedBytes: 0, leased: spaces }
      for (const { chunks, bytes, isRunning } of spaces) {
        if (isRunning) continue
        found.chunks += chunks
        found.bytes += bytes
      }
      const running = spaces.filter(({ isRunning }) => isRunning)
      return { ...found, reclaimedBytes: 0, leased: running }
    })
  }

  /** Frees all garbage, and the oldest chunks of the cache until the rest fits. */
  async #trim(signal: AbortSignal): Promise<Totals & { reclaimedBytes: number }> {
    const { store, references, check, cache } = this.#components
    await check?.({ signal })
    await references.expire({ signal })
    return this.#sweep(signal, async (sweep) => {
      const { capacityBytes } = await store.stats({ signal })
      const cacheBytes = this.#cacheBytesMax || Math.floor(capacityBytes / CACHE_SHARE)
      const isFull = this.#isNearlyFull
      const keepBytes = isFull ? 0 : cacheBytes
      const isCached = (await cache?.find({ signal })) ?? (() => true)
      let hasGarbage = false
      const ages = new Map<number, number>()
      let bytes = 0
      for await (const chunk of garbage(store, references, sweep, { signal })) {
        const { sequence, sizeBytes } = chunk
        hasGarbage ||= !isCached(chunk)
        if (!isCached(chunk)) continue
        const age = Math.floor(sequence / AGE_STEP)
        ages.set(age, (ages.get(age) ?? 0) + sizeBytes)
        bytes += sizeBytes
      }
      let before = 0
      for (const [age, ageBytes] of [...ages].sort(([a], [b]) => a - b)) {
        if (bytes <= keepBytes) break
        bytes -= ageBytes
        before = (age + 1) * AGE_STEP
      }
      if (before === 0 && !hasGarbage) {
        // A full disk is worth the space that earlier runs have left between the chunks.
        const reclaimed =
          isFull && !this.#last.wasFull ? await store.reclaim({ signal }) : undefined
        sweep.collected()
        return { chunks: 0, bytes: 0, reclaimedBytes: reclaimed?.reclaimedBytes ?? 0 }
      }
      const goes = (chunk: ChunkInfo) => chunk.sequence < before || !isCached(chunk)
      await references.endShares({ signal, ends: goes })
      return this.#free(only(garbage(store, references, sweep, { signal }), goes), sweep, signal)
    })
  }

  async #free(
    candidates: AsyncIterable<ChunkInfo>,
    sweep: Sweep,
    signal: AbortSignal,
    erases = false,
  ): Promise<Totals & { reclaimedBytes: number }> {
    const { store } = this.#components
    const erase: number[] = []
    const isGarbage = (chunk: ChunkInfo) => {
      const mayFree = sweep.mayFree(chunk)
      if (mayFree && erases) erase.push(chunk.sequence)
      return mayFree
    }
    const freed = await store.collect(digestsOf(candidates), { isGarbage, signal })
    if (freed.chunks > 0) {
      await this.#components.onFreed?.().catch((err) => {
        this.#log.warn({ err }, 'could not stop announcing deleted contents')
      })
    }
    // Runs even when nothing was freed, because an earlier run may have been interrupted before
    // this step.
    const { reclaimedBytes } = await store.reclaim({ signal, erase })
    sweep.collected()
    return { ...freed, reclaimedBytes }
  }

  async #sweep<T>(signal: AbortSignal, work: (sweep: Sweep) => Promise<T>): Promise<T> {
    const { references, lastCopies } = this.#components
    const sweep = references.sweep()
    try {
      const isLast = await lastCopies?.find({ signal, isFull: this.#isNearlyFull })
      return await work({
        mayFree: (chunk) => !isLast?.(chunk) && sweep.mayFree(chunk),
        leaseOf: (chunk) => sweep.leaseOf(chunk),
        collected: () => sweep.collected(),
        end: () => sweep.end(),
      })
    } finally {
      sweep.end()
    }
  }
}

function spaceOf({ purpose, subject, expiresAt, isSuspended }: Lease): LeasedSpace {
  return { purpose, subject, chunks: 0, bytes: 0, untilMs: expiresAt, isRunning: !isSuspended }
}

async function* digestsOf(chunks: AsyncIterable<ChunkInfo>): AsyncGenerator<Digest> {
  for await (const { digest } of chunks) yield digest
}

async function* only(
  chunks: AsyncIterable<ChunkInfo>,
  isWanted: (chunk: ChunkInfo) => boolean,
): AsyncGenerator<ChunkInfo> {
  for await (const chunk of chunks) if (isWanted(chunk)) yield chunk
}

/**
 * Delivers the latest progress. A slow consumer misses some events but never delays the
 * collection.
 */
class LatestProgress implements AsyncIterable<CollectEvent> {
  total = 0
  #checked = 0
  #reported = 0
  #ended = false
  #wake: (() => void) | undefined

  add(chunks: number): void {
    this.#checked += chunks
    if (this.#checked - this.#reported >= PROGRESS_EVERY_CHUNKS) this.#wake?.()
  }

  end(): void {
    this.#ended = true
    this.#wake?.()
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<CollectEvent> {
    while (!this.#ended) {
      if (this.#checked - this.#reported < PROGRESS_EVERY_CHUNKS) {
        await new Promise<void>((resolve) => {
          this.#wake = resolve
        })
        this.#wake = undefined
        if (this.#ended) break
      }
      this.#reported = this.#checked
      yield { type: 'progress', checked: this.#checked, total: this.total }
    }
    yield { type: 'progress', checked: this.#checked, total: this.total }
  }
}
