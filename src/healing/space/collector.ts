/** Garbage collection: frees unneeded chunks on demand and at regular intervals. */

import type { CID } from 'multiformats/cid'
import {
  type AbortOptions,
  AssertionError,
  assert,
  childController,
  DISK_REST_MS,
  DiskFullError,
  DpsError,
  hasPassedMultipleOf,
  type MonotonicClock,
  PacedWorker,
  type Part,
  SerialQueue,
  systemTime,
  type Timers,
  withDeadline,
} from '../../base/index.js'
import { cidOf, digestKey, formatCid } from '../../content/index.js'
import { type Log, silentLog } from '../../observability/index.js'
import type { ChunkInfo, ChunkStore, ChunkTotals, References, Sweep } from '../../store/index.js'
import {
  digestsOf,
  type GarbageComponents,
  GarbageSearch,
  type GarbageSearchInit,
  reasonToFree,
  type UnreferencedSpace,
  unlessDiskFull,
} from './garbage.js'

/**
 * `checked` and `total` count chunks; until the end, `total` is only an upper limit. In the summary, `chunks` and `bytes` are what was freed (in a dry run: what would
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

export interface CollectorComponents extends GarbageComponents {
  store: Pick<ChunkStore, 'damaged' | 'collect' | 'reclaim' | 'stats'>
  references: GarbageComponents['references'] &
    Pick<
      References,
      | 'sweep'
      | 'expire'
      | 'former'
      | 'releaseFormer'
      | 'suspendedLeases'
      | 'releaseDispensable'
      | 'endShares'
      | 'checkIntact'
      | 'overlookedRoots'
      | 'requestRecount'
    >
  log?: Log
  /**
   * Resolves when the references are complete, as far as this node can know. Rejects when that is
   * unknown.
   */
  settled?: (options: AbortOptions) => Promise<void>
  /** Resolves when the references have all changes that were committed before the call. */
  caughtUp?: (options: AbortOptions) => Promise<void>
  /** Called before a collection. Throws if the node must not free anything yet. @default always allowed */
  check?: (options: AbortOptions) => Promise<void>
  /** Returns another number whenever there may be new garbage. Then the next background run comes sooner. */
  changes?: () => number
  /** Tries to free a little space on a full disk, because a collection begins with writes. */
  makeRoom?: () => Promise<unknown>
  time?: { clock: MonotonicClock; timers: Pick<Timers, 'after'> }
  /** True if this node has hardly any space left. Then it keeps no cache. */
  isNearlyFull?: () => boolean
  /** True if files stream through this disk to a vault, and its garbage would soon fill it. */
  isShort?: () => boolean
  /** True while a purge is not done. Then every collection erases what it frees, because it may be purged bytes. */
  isPurging?: (options: AbortOptions) => Promise<boolean>
  /** Called with chunks that were probably freed. If it fails, the error is logged. */
  onFreed?: (cids: readonly CID[]) => Promise<void>
}

export interface CollectOptions extends AbortOptions {
  /** Only counts the garbage and frees nothing. */
  dryRun?: boolean
  /** First releases the contents that former clusters placed on this node. */
  former?: boolean
  /** Also frees chunks that interrupted operations kept so that they can be resumed. */
  all?: boolean
  /**
   * Also rewrites the store's files that contained the freed chunks, whatever that costs. The collection then fails
   * with UNAVAILABLE at its end if it had to leave garbage.
   */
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
/** A write that waits for room can't wait for a cluster that doesn't answer. */
const PRESSED_SETTLE_MS = 3_000
/** While a write waits, little is copied once this share of the disk is gained. */
const ENOUGH_SHARE = 1 / 16
/** The operations that only have more to do if their chunks are freed early. */
const RESUMABLE = ['get', 'publish']
const PROGRESS_EVERY_CHUNKS = 4096
/** The number of CIDs in the log line for a batch of deleted chunks. */
const LOGGED_CIDS = 3

type Freed = ChunkTotals & { reclaimedBytes: number }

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
  /** Set by a failed assertion. The references can't be trusted then, so nothing is deleted until the next start. */
  #halted: DpsError | undefined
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

  /**
   * Frees the garbage and the cache now, because a write waits. Does nothing if there are no background runs.
   *
   * @returns the bytes that were gained
   * @throws UNAVAILABLE if nothing may be freed yet
   */
  async makeRoom(): Promise<number> {
    if (this.#intervalMs === 0) return 0
    const { caughtUp, references } = this.#components
    const { signal } = this.#stopping
    const settle = async (signal: AbortSignal) => caughtUp?.({ signal })
    await withDeadline(PRESSED_SETTLE_MS, 'metadata', settle, { signal }).catch(() => {})
    if (references.keepsEverything) throw mustKeepAll()
    await references.releaseDispensable(RESUMABLE).catch(unlessDiskFull)
    const freed = await this.#collecting.run(() => this.#trim(signal, { isPressed: true }))
    this.#log.debug({ ...freed }, 'made room for a write')
    return Math.max(freed.bytes, freed.reclaimedBytes)
  }

  /** Returns the reason why garbage collection has halted, if it has. */
  problems(): DpsError[] {
    return this.#halted === undefined ? [] : [this.#halted]
  }

  /** Runs `work` while no collection runs. */
  exclusive<T>(work: () => Promise<T>): Promise<T> {
    return this.#collecting.run(work)
  }

  async #collectInBackground(signal: AbortSignal): Promise<number> {
    const { settled, changes = () => 0 } = this.#components
    const isDue = this.#isDue(changes())
    const haveEnded = !isDue && this.#haveChangesEnded(changes())
    if (isDue || haveEnded) {
      // Ends the leases of finished and failed uploads. Without a quorum, the rest can be freed all the same.
      await settled?.({ signal }).catch(() => signal.throwIfAborted())
    }
    if (haveEnded) {
      // If this fails, for example on a full disk, the next run tries again and reports it.
      await this.#collecting
        .run(() => this.#search({ signal }).sort())
        .catch(() => signal.throwIfAborted())
    }
    if (isDue) {
      const startedMs = this.#clock.monotonicMs()
      const before = { changes: changes(), wasFull: this.isNearlyFull }
      const summary = await this.#collecting.run(() => this.#trim(signal))
      if (summary.chunks > 0) this.#log.info({ ...summary }, 'collected garbage')
      if (before.wasFull) this.#wasRefused = false
      const endedMs = this.#clock.monotonicMs()
      this.#last = { ...before, endedMs, tookMs: endedMs - startedMs }
    }
    return Math.min(LOOK_MS, this.#intervalMs)
  }

  /** True once after changes. Leases, reference counts and groups that are written then don't wake the disk later. */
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
    if (this.isNearlyFull) {
      const isUrgent = hasChanged || !last.wasFull
      waitMs = Math.max(isUrgent ? LOOK_MS : FULL_INTERVAL_MS, tookMs / SHARE_IF_FULL)
    } else if (hasChanged && this.#components.isShort?.())
      waitMs = Math.max(LOOK_MS, tookMs / SHARE_IF_FULL)
    else if (hasChanged) waitMs = Math.max(CHANGED_INTERVAL_MS, tookMs / SHARE)
    // An idle node wakes its disks for all regular work at once.
    else if (hasPassedMultipleOf(Math.max(DISK_REST_MS, waitMs), this.#clock, endedMs)) return true
    return this.#clock.monotonicMs() - endedMs >= Math.min(waitMs, this.#intervalMs)
  }

  /** True if the node needs its space, so that it keeps no cache. */
  get isNearlyFull(): boolean {
    return this.#wasRefused || this.#components.isNearlyFull?.() === true
  }

  /**
   * Frees everything that nothing keeps, then gives the space back to the disk. Progress events
   * count the checked chunks.
   *
   * @throws DATA_LOSS when a pinned manifest cannot be read: its children are unknown, so nothing
   * is freed. INTERNAL if an assertion has failed since the start.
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
  ): Promise<Freed & { leased: LeasedSpace[] }> {
    const { store, references, settled, check, makeRoom } = this.#components
    await makeRoom?.()
    if (!dryRun) await check?.({ signal })
    await settled?.({ signal })
    if (former && !dryRun) await references.releaseFormer({ signal })
    await references.expire({ signal }).catch(unlessDiskFull)
    if (all && !dryRun) for (const lease of references.suspendedLeases()) await lease.release()
    if (!dryRun) await references.endShares({ signal }).catch(unlessDiskFull)
    progress.total = (await store.stats({ signal })).chunks
    const onChecked = (chunks: number) => progress.add(chunks)
    return this.#sweep(async (sweep) => {
      const search = this.#search({ signal, onChecked, keepsCache: dryRun, sortsAll: dryRun })
      if (!dryRun) {
        const freed = await this.#free(search, sweep, { signal, erases, mustReclaim: true })
        return { ...freed, leased: leasedSpaces(await search.space()) }
      }
      await search.sort()
      const space = await search.spaceToFree(sweep)
      const found = { ...space.garbage, reclaimedBytes: 0, leased: leasedSpaces(space) }
      for (const chunk of await this.#quarantined(search, signal)) {
        if (!sweep.mayFree(chunk)) continue
        found.chunks++
        found.bytes += chunk.sizeBytes
      }
      if (!all) return found
      for (const { chunks, bytes, isRunning } of found.leased) {
        if (isRunning) continue
        found.chunks += chunks
        found.bytes += bytes
      }
      return { ...found, leased: found.leased.filter(({ isRunning }) => isRunning) }
    })
  }

  #search(init: Omit<GarbageSearchInit, 'isFull'>, isFull = this.isNearlyFull): GarbageSearch {
    return new GarbageSearch(this.#components, { ...init, isFull })
  }

  /** Frees all garbage, and the oldest chunks of the cache until the rest fits. */
  async #trim(signal: AbortSignal, { isPressed = false } = {}): Promise<Freed> {
    const { store, references, check } = this.#components
    await check?.({ signal })
    await references.expire({ signal }).catch(unlessDiskFull)
    return this.#sweep(async (sweep) => {
      const { capacityBytes } = await store.stats({ signal })
      const isFull = isPressed || this.isNearlyFull
      const cacheBytes = isFull ? 0 : this.#cacheBytesMax || Math.floor(capacityBytes / CACHE_SHARE)
      // A full disk is worth the space that earlier runs have left between the chunks.
      const mustReclaim = isPressed || (isFull && !this.#last.wasFull)
      const isStreaming = this.#components.isShort?.() === true
      const share = isPressed ? ENOUGH_SHARE : isStreaming ? 0 : Number.POSITIVE_INFINITY
      const options = { signal, cacheBytes, mustReclaim, enoughBytes: share * (capacityBytes || 1) }
      return this.#free(this.#search({ signal }, isFull), sweep, options)
    })
  }

  /** @param options.mustReclaim also if nothing is freed. An earlier run may have been interrupted before that step */
  async #free(
    search: GarbageSearch,
    sweep: Sweep,
    options: {
      signal: AbortSignal
      mustReclaim: boolean
      cacheBytes?: number
      enoughBytes?: number
      erases?: boolean
    },
  ): Promise<Freed> {
    if (this.#halted !== undefined) throw this.#halted
    const { store, references, onFreed, isPurging } = this.#components
    const { signal, cacheBytes = 0, enoughBytes, erases = false } = options
    const freed = { chunks: 0, bytes: 0, reclaimedBytes: 0 }
    let hasSkippedDisk = false
    const onSkippedDisk = () => {
      hasSkippedDisk = true
    }
    const reclaim = async () => (await store.reclaim({ signal, enoughBytes })).reclaimedBytes
    let intact: Promise<void> | undefined
    const free = async (nominated: readonly ChunkInfo[], reason: string) => {
      if (nominated.length === 0) return
      const digests = nominated.map(({ digest }) => digest)
      intact ??= references.checkIntact()
      await intact
      const isReferenced = await references.areReferenced(digests)
      const candidates = nominated.filter((_, i) => !isReferenced[i])
      const { chunks, bytes } = await this.#delete(candidates, sweep, {
        reason,
        erases: erases || (await isPurging?.({ signal })) === true,
        onSkippedDisk,
        signal,
      })
      freed.chunks += chunks
      freed.bytes += bytes
      await onFreed?.(candidates.map(({ kind, digest }) => cidOf(kind, digest))).catch((err) => {
        this.#log.warn({ err }, 'could not stop announcing deleted contents')
      })
    }
    try {
      for (let isDone = false; !isDone; ) {
        const before = freed.chunks
        const isAll = await search.free(cacheBytes, (chunks) => free(chunks, reasonToFree(chunks)))
        await free(await this.#quarantined(search, signal), 'corrupt, and nothing needs them')
        await references.unreferenced.noteFreed().catch(unlessDiskFull)
        isDone = isAll || freed.chunks === before
      }
    } catch (error) {
      // The space of what was freed so far lets the next run go on.
      if (error instanceof DiskFullError) await reclaim().catch(() => {})
      throw error instanceof AssertionError ? await this.#halt(error) : error
    }
    // Only now: a reclaim copies garbage that is not freed yet to the end of the log, where this sweep can't free it.
    if (freed.chunks > 0 || options.mustReclaim) freed.reclaimedBytes = await reclaim()
    sweep.collected()
    if (erases && hasSkippedDisk) {
      throw new DpsError(
        'UNAVAILABLE',
        'a disk is full, fails or is being retired, so some garbage was not freed',
        {
          hint: 'see: dps-node disk ls',
        },
      )
    }
    if (erases && references.keepsEverything) throw mustKeepAll()
    return freed
  }

  /**
   * Deletes those of the unreferenced chunks that the sweep allows, and logs them in one line. It first asserts the
   * conditions of docs/internals/deletion.md against their sources, instead of the counts and the sweep's summary.
   *
   * @throws AssertionError
   */
  async #delete(
    candidates: readonly ChunkInfo[],
    sweep: Sweep,
    {
      reason,
      ...options
    }: { reason: string; erases: boolean; onSkippedDisk(): void; signal: AbortSignal },
  ): Promise<ChunkTotals> {
    const { store, references } = this.#components
    const cidText = ({ kind, digest }: ChunkInfo) => formatCid(cidOf(kind, digest))
    // The whole batch is checked first, because it may also contain the chunks below such a root.
    const roots = await references.overlookedRoots(candidates.map(({ digest }) => digest))
    const keys = new Set(roots.map(digestKey))
    const root = candidates.find(
      (chunk) => keys.has(digestKey(chunk.digest)) && sweep.mayFree(chunk),
    )
    assert(
      root === undefined,
      `no deleted chunk is pinned or placed here, but ${root && cidText(root)} is`,
    )
    const examples: string[] = []
    let failure: unknown
    // The store can't handle an exception in the middle of a batch, so it is thrown afterwards.
    const isGarbage = (chunk: ChunkInfo) => {
      if (failure !== undefined || !sweep.mayFree(chunk)) return false
      try {
        assert(
          !references.keepsEverything,
          'chunks are deleted only when the node knows what it must keep',
        )
        assert(references.leaseOf(chunk) === undefined, 'no lease covers a deleted chunk')
      } catch (error) {
        failure = error
        return false
      }
      // The log must not keep a trace of purged bytes.
      if (examples.length < LOGGED_CIDS && !options.erases) examples.push(cidText(chunk))
      return true
    }
    const freed = await store.collect(digestsOf(candidates), { ...options, isGarbage })
    if (freed.chunks > 0) this.#log.info({ ...freed, reason, examples }, 'deleted chunks')
    if (failure !== undefined) throw failure
    return freed
  }

  /** Stops all deletions until the next start, which rebuilds the reference counts. Returns the error to report. */
  async #halt(cause: AssertionError): Promise<DpsError> {
    const message = `garbage collection has stopped to protect your files, so this node frees no space (${cause.message})`
    const hint =
      'restart the node, which then checks again what it must keep. This is a bug, so please report it'
    this.#halted = new DpsError('INTERNAL', message, { cause, hint })
    this.#log.error({ err: cause }, 'garbage collection has stopped')
    await this.#components.references.requestRecount().catch((err) => {
      this.#log.warn({ err }, 'could not request a recount of the references')
    })
    return this.#halted
  }

  /** The damaged chunks that nothing needs. They are not in the index, so they are in no group. */
  async #quarantined(search: GarbageSearch, signal: AbortSignal): Promise<ChunkInfo[]> {
    const damaged: ChunkInfo[] = []
    for await (const chunk of this.#components.store.damaged({ signal })) damaged.push(chunk)
    return search.garbageAmong(damaged)
  }

  async #sweep<T>(work: (sweep: Sweep) => Promise<T>): Promise<T> {
    const sweep = this.#components.references.sweep()
    try {
      return await work(sweep)
    } finally {
      sweep.end()
    }
  }
}

function mustKeepAll(): DpsError {
  return new DpsError('UNAVAILABLE', 'this node does not know yet what it must keep')
}

function leasedSpaces({ leased }: UnreferencedSpace): LeasedSpace[] {
  return [...leased].map(([{ purpose, subject, expiresAt, isSuspended }, totals]) => {
    return { purpose, subject, ...totals, untilMs: expiresAt, isRunning: !isSuspended }
  })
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
      yield { type: 'progress', checked: this.#checked, total: Math.max(this.#checked, this.total) }
    }
    yield { type: 'progress', checked: this.#checked, total: this.#checked }
  }
}
