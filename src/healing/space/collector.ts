/**
 * Garbage collection: frees unneeded chunks on demand, in the background, and when a write is
 * waiting for space.
 *
 * A background run frees all garbage and trims the cache to its size limit, oldest chunks first. A
 * manual run, or any run on a nearly full disk, frees the whole cache and all ended pins as well.
 * Runs become more frequent while files change or space is short, and an idle node aligns them with its other
 * periodic work so that its disks can sleep. Only one collection runs at a time.
 *
 * {@link GarbageSearch} nominates the candidates. Because deleting a chunk cannot be undone, the
 * collector checks them again immediately before it deletes them:
 *
 * - A chunk is deleted only if nothing references it and the current sweep allows it, which
 *   protects the chunks of concurrent operations.
 * - Nothing is deleted while the node does not know what it must keep, or while a kept manifest is
 *   unreadable.
 * - Each candidate is also looked up in the tables of roots and leases, bypassing the reference
 *   counts. If this assertion fails, collection halts until the next restart, which rebuilds the
 *   counts.
 *
 * Collection is needed most when the disk is full, so bookkeeping writes that it can do without are
 * allowed to fail. See docs/internals/deletion.md for the conditions under which data is deleted.
 */

import type { CID } from 'multiformats/cid'
import {
  type AbortOptions,
  AssertionError,
  assert,
  childController,
  DISK_IDLE_INTERVAL_MS,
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
import type { Fact } from '../../health/index.js'
import { type Log, silentLog } from '../../observability/index.js'
import type { ChunkInfo, ChunkStore, ChunkTotals, References, Sweep } from '../../store/index.js'
import {
  digestsOf,
  type GarbageComponents,
  GarbageSearch,
  type GarbageSearchInit,
  ignoreDiskFull,
  reasonToFree,
  type UnreferencedSpace,
} from './garbage.js'

/**
 * An event emitted during garbage collection. In progress events, `checked` and `total` are numbers
 * of chunks, and `total` is only an upper bound until the end. In the summary, `chunks` and `bytes`
 * count the data that was freed (or would be, in a dry run), and `reclaimedBytes` is the space
 * returned to the file system.
 */
export type CollectEvent =
  | { type: 'progress'; checked: number; total: number }
  | {
      type: 'summary'
      chunks: number
      bytes: number
      reclaimedBytes: number
      leased: LeasedSpace[]
      /**
       * Number of objects that a dry run with `former` would release. They are not included in
       * `chunks` and `bytes`.
       */
      formerContents?: number
    }

/** Unreferenced chunks that are still protected by a lease. */
export interface LeasedSpace {
  /**
   * Operation that holds the lease, for example `get`, `publish`, `put`, or `upload` for a peer's
   * upload.
   */
  purpose: string
  /** The CID for a get or the path for a publish. Empty for other operations. */
  subject: string
  chunks: number
  bytes: number
  /** Expiry time of the lease, in milliseconds since the Unix epoch. */
  untilMs: number
  /** True while the operation is still running, in which case its chunks cannot be freed. */
  isRunning: boolean
}

export interface CollectorComponents extends GarbageComponents {
  store: Pick<ChunkStore, 'corruptChunks' | 'collect' | 'reclaim' | 'stats'>
  references: GarbageComponents['references'] &
    Pick<
      References,
      | 'sweep'
      | 'expire'
      | 'dropEnded'
      | 'endedBytes'
      | 'former'
      | 'releaseFormer'
      | 'keepsFormer'
      | 'suspendedLeases'
      | 'releaseDispensable'
      | 'endShares'
      | 'checkIntact'
      | 'overlookedRoots'
      | 'requestRecount'
    >
  log?: Log
  /**
   * Resolves once the references are complete, as far as this node can tell. Rejects if that cannot
   * be determined.
   */
  settled?: (options: AbortOptions) => Promise<void>
  /** Resolves once the references reflect all changes that were committed before the call. */
  caughtUp?: (options: AbortOptions) => Promise<void>
  /**
   * Called before each collection. Throws if the node must not free anything yet.
   * @default always allowed
   */
  check?: (options: AbortOptions) => Promise<void>
  /**
   * Returns a counter that changes whenever there may be new garbage. A change causes the next
   * background collection to run sooner.
   */
  changes?: () => number
  /**
   * Tries to free a little space on a full disk, because a collection has to write before it can
   * free anything.
   */
  freeUpSpace?: () => Promise<unknown>
  time?: { clock: MonotonicClock; timers: Pick<Timers, 'after'> }
  /** Returns true if this node is almost out of space, in which case it keeps no cache. */
  isNearlyFull?: () => boolean
  /** Returns true if the owner is being warned about this disk, and expects deleting to help. */
  isLowOnSpace?: () => boolean
  /**
   * Returns true if files are passing through this disk on their way to a vault, and the garbage
   * they leave behind would soon fill it.
   */
  isShort?: () => boolean
  /**
   * Returns true if stored files are being rewritten, and their old form would soon fill this disk.
   * The node then keeps no cache.
   */
  isRewriting?: () => boolean
  /**
   * Returns true while a purge is unfinished. During that time, every collection erases the chunks
   * it frees, because they may contain purged data.
   */
  isPurging?: (options: AbortOptions) => Promise<boolean>
  /**
   * Called after each batch of deletions with the candidate chunks, which have probably been freed.
   * Errors are only logged.
   */
  onFreed?: (cids: readonly CID[]) => Promise<void>
}

export interface CollectOptions extends AbortOptions {
  /** Counts the garbage without freeing anything. */
  dryRun?: boolean
  /** Releases the objects that former clusters placed on this node before collecting. */
  former?: boolean
  /** Also frees the chunks that interrupted operations have kept in order to resume. */
  all?: boolean
  /**
   * Also rewrites the store files that contained the freed chunks, regardless of the cost. The
   * collection then fails with UNAVAILABLE at the end if it had to leave any garbage behind.
   */
  erases?: boolean
}

export interface CollectorInit {
  /**
   * Maximum interval between background collections. If 0, garbage is collected only on demand.
   * @default 0
   */
  intervalMs?: number
  /**
   * Maximum amount of cached data, in bytes, that background collections retain. The newest chunks
   * are retained. 0 means a tenth of the disk.
   * @default 0
   */
  cacheBytesMax?: number
}

const CACHE_SHARE = 10
/** Maximum interval between background collections on a nearly full disk. */
const FULL_INTERVAL_MS = 60_000
/** Interval between background collections while files are changing. */
const CHANGED_INTERVAL_MS = 5 * 60_000
/**
 * Interval at which the worker checks whether a collection is due. It is also the interval between
 * collections while files are changing on a nearly full disk.
 */
const POLL_MS = 5_000
/** Time without any change after which a burst of changes is considered over. */
const QUIET_MS = 10_000
/** Maximum fraction of time spent on collections that start ahead of the regular interval. */
const SHARE = 0.02
const SHARE_IF_FULL = 0.2
/**
 * Maximum time to wait for the metadata while a write is waiting for space, because the write
 * cannot wait for an unresponsive cluster.
 */
const PRESSED_SETTLE_MS = 3_000
/**
 * Target for the space to reclaim while a write is waiting, as a fraction of the disk. Once the
 * target is reached, reclamation copies little additional data.
 */
const ENOUGH_SHARE = 1 / 16
/**
 * Purposes of the leases whose chunks may be freed early. The only consequence is that these
 * operations have to redo some work.
 */
const RESUMABLE = ['get', 'publish']
const PROGRESS_EVERY_CHUNKS = 4096
/** Number of example CIDs in the log line for a batch of deleted chunks. */
const LOGGED_CIDS = 3

type Freed = ChunkTotals & { reclaimedBytes: number }

/** Service that deletes unreferenced chunks and returns their space to the file system. */
export class Collector implements Part {
  readonly serviceId = 'collector'
  readonly #components: CollectorComponents
  readonly #log: Log
  readonly #intervalMs: number
  readonly #cacheBytesMax: number
  readonly #stopping = new AbortController()
  readonly #worker: PacedWorker
  /**
   * Serializes collections, because a second one would find the chunks that the first is freeing.
   */
  readonly #collecting = new SerialQueue()
  readonly #clock: MonotonicClock
  #wasRefused = false
  /** When the disk was last seen to be low on space. */
  #lowAtMs = Number.NEGATIVE_INFINITY
  /**
   * Set when an assertion has failed. The references cannot be trusted after that, so nothing is
   * deleted until the next restart.
   */
  #halted: DpsError | undefined
  #seen = { changes: 0, endsMs: Number.POSITIVE_INFINITY }
  /** Timing and conditions of the last background collection. */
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
      retryMinMs: Math.min(POLL_MS, this.#intervalMs),
      retryMaxMs: Math.min(CHANGED_INTERVAL_MS, this.#intervalMs),
      onError: (err) => this.#log.warn({ err }, 'could not collect garbage'),
    })
  }

  /** Starts background collection, unless the interval is 0. */
  async start(): Promise<void> {
    this.#last.endedMs = this.#clock.monotonicMs()
    if (this.#intervalMs > 0) this.#worker.start(Math.min(POLL_MS, this.#intervalMs))
  }

  /** Cancels any running collection and waits for it to stop. */
  async stop(): Promise<void> {
    this.#stopping.abort(new DpsError('CANCELLED', 'the collector is stopping'))
    await this.#worker.stop()
    await this.#collecting.close()
  }

  /**
   * Schedules a background collection that starts within seconds and also drops the cache. Call it
   * when a write has been rejected for lack of space.
   */
  collectSoon(): void {
    // Without background runs, nothing would ever clear the flag.
    this.#wasRefused = this.#intervalMs > 0
  }

  /**
   * Frees garbage and the cache immediately for a write that is waiting for space. Does nothing if
   * background collection is disabled.
   *
   * @returns the number of bytes freed
   * @throws UNAVAILABLE if nothing may be freed yet
   */
  async freeSpaceNow(): Promise<number> {
    if (this.#intervalMs === 0) return 0
    const { caughtUp, references } = this.#components
    const { signal } = this.#stopping
    const settle = async (signal: AbortSignal) => caughtUp?.({ signal })
    await withDeadline(PRESSED_SETTLE_MS, 'metadata', settle, { signal }).catch(() => {})
    if (references.keepsEverything) throw mustKeepAll()
    await references.releaseDispensable(RESUMABLE).catch(ignoreDiskFull)
    const freed = await this.#collecting.run(() => this.#trim(signal, { isPressed: true }))
    this.#log.debug({ ...freed }, 'freed space for a write')
    return Math.max(freed.bytes, freed.reclaimedBytes)
  }

  /** Reports whether garbage collection has halted. */
  facts(): Fact[] {
    if (this.#halted === undefined) return []
    return [{ code: 'gc-halted', subject: this.#worker.serviceId, cause: this.#halted }]
  }

  /** Runs `work` with exclusive access, so that it never overlaps with a collection. */
  exclusive<T>(work: () => Promise<T>): Promise<T> {
    return this.#collecting.run(work)
  }

  async #collectInBackground(signal: AbortSignal): Promise<number> {
    const { settled, changes = () => 0 } = this.#components
    const isDue = this.#isDue(changes())
    const haveEnded = !isDue && this.#haveChangesEnded(changes())
    if (isDue || haveEnded) {
      // Releases the leases of finished and failed uploads. Without a quorum this fails, but the
      // remaining garbage can still be freed.
      await settled?.({ signal }).catch(() => signal.throwIfAborted())
    }
    if (haveEnded) {
      // If this fails, for example on a full disk, the next run retries and reports the error.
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
    return Math.min(POLL_MS, this.#intervalMs)
  }

  /**
   * Returns true once after each burst of changes. The caller then writes the leases, reference
   * counts and chunk groups, which avoids waking the disk for them later.
   */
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
    const { isLowOnSpace, isShort, isRewriting } = this.#components
    const nowMs = this.#clock.monotonicMs()
    // The first collection ends the shortage, but the compactions that follow leave more garbage.
    if (isLowOnSpace?.()) this.#lowAtMs = nowMs
    const wasLow = nowMs - this.#lowAtMs < CHANGED_INTERVAL_MS
    let waitMs = this.#intervalMs
    if (this.isNearlyFull) {
      const isUrgent = hasChanged || !last.wasFull
      waitMs = Math.max(isUrgent ? POLL_MS : FULL_INTERVAL_MS, tookMs / SHARE_IF_FULL)
    } else if (hasChanged && (wasLow || isShort?.() || isRewriting?.()))
      waitMs = Math.max(POLL_MS, tookMs / SHARE_IF_FULL)
    else if (hasChanged) waitMs = Math.max(CHANGED_INTERVAL_MS, tookMs / SHARE)
    // An idle node aligns all its periodic work, so that its disks only wake up once.
    else if (hasPassedMultipleOf(Math.max(DISK_IDLE_INTERVAL_MS, waitMs), this.#clock, endedMs))
      return true
    return nowMs - endedMs >= Math.min(waitMs, this.#intervalMs)
  }

  /** True if the node is short of space and therefore keeps no cache. */
  get isNearlyFull(): boolean {
    return this.#wasRefused || this.#components.isNearlyFull?.() === true
  }

  /**
   * Frees all chunks that nothing references or protects, and returns the space to the file system.
   * Progress events count the chunks checked.
   *
   * @throws DATA_LOSS if a pinned manifest cannot be read. Its children are then unknown, so
   *   nothing is freed.
   * @throws INTERNAL if an assertion has failed since startup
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
    const { store, references, settled, check, freeUpSpace } = this.#components
    await freeUpSpace?.()
    if (!dryRun) await check?.({ signal })
    await settled?.({ signal })
    if (former && references.keepsFormer) {
      throw new DpsError(
        'FAILED_PRECONDITION',
        'this machine keeps newer files that the drive is missing',
        {
          hint: 'import or discard them first: dps-node recover',
        },
      )
    }
    if (former && !dryRun) await references.releaseFormer({ signal })
    await references.expire({ signal }).catch(ignoreDiskFull)
    if (all && !dryRun) for (const lease of references.suspendedLeases()) await lease.release()
    if (!dryRun) await references.endShares({ signal }).catch(ignoreDiskFull)
    if (!dryRun) await this.#dropEnded('a full collection was requested')
    const endedBytes = dryRun ? await references.endedBytes() : 0
    progress.total = (await store.stats({ signal })).chunks
    const onChecked = (chunks: number) => progress.add(chunks)
    return this.#sweep(async (sweep) => {
      const search = this.#search({ signal, onChecked, keepsCache: dryRun, sortsAll: dryRun })
      if (!dryRun) {
        const options = { signal, erases, mustReclaim: true, isThorough: true }
        const freed = await this.#free(search, sweep, options)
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
      found.bytes += endedBytes
      if (!all) return found
      for (const { chunks, bytes, isRunning } of found.leased) {
        if (isRunning) continue
        found.chunks += chunks
        found.bytes += bytes
      }
      return { ...found, leased: found.leased.filter(({ isRunning }) => isRunning) }
    })
  }

  async #dropEnded(reason: string): Promise<void> {
    const dropped = await this.#components.references.dropEnded().catch(ignoreDiskFull)
    if (!dropped?.length) return
    const cids = dropped.slice(0, LOGGED_CIDS).map(formatCid)
    this.#log.info({ copies: dropped.length, cids, reason }, 'released ended copies')
  }

  #search(init: Omit<GarbageSearchInit, 'isFull'>, isFull = this.isNearlyFull): GarbageSearch {
    return new GarbageSearch(this.#components, { ...init, isFull })
  }

  /**
   * Frees all garbage, and evicts the oldest cached chunks until the cache fits within its limit.
   */
  async #trim(signal: AbortSignal, { isPressed = false } = {}): Promise<Freed> {
    const { store, references, check } = this.#components
    await check?.({ signal })
    await references.expire({ signal }).catch(ignoreDiskFull)
    if (isPressed || this.isNearlyFull || this.#components.isLowOnSpace?.())
      await this.#dropEnded('the disk is short of space')
    return this.#sweep(async (sweep) => {
      const { capacityBytes } = await store.stats({ signal })
      const isFull = isPressed || this.isNearlyFull
      const keepsCache = !isFull && !this.#components.isRewriting?.()
      const cacheBytes = !keepsCache
        ? 0
        : this.#cacheBytesMax || Math.floor(capacityBytes / CACHE_SHARE)
      // On a full disk, it is worth reclaiming the gaps that earlier runs left between chunks.
      const mustReclaim = isPressed || (isFull && !this.#last.wasFull)
      const isStreaming = this.#components.isShort?.() === true
      const share = isPressed ? ENOUGH_SHARE : isStreaming ? 0 : Number.POSITIVE_INFINITY
      const options = { signal, cacheBytes, mustReclaim, enoughBytes: share * (capacityBytes || 1) }
      return this.#free(this.#search({ signal }, isFull), sweep, options)
    })
  }

  /**
   * Deletes the chunks that the garbage search nominates, and then reclaims their space.
   * @param options.mustReclaim reclaims space even if nothing was freed, because an earlier
   *   collection may have been interrupted before that step
   */
  async #free(
    search: GarbageSearch,
    sweep: Sweep,
    options: {
      signal: AbortSignal
      mustReclaim: boolean
      cacheBytes?: number
      enoughBytes?: number
      erases?: boolean
      isThorough?: boolean
    },
  ): Promise<Freed> {
    if (this.#halted !== undefined) throw this.#halted
    const { store, references, onFreed, isPurging } = this.#components
    const { signal, cacheBytes = 0, enoughBytes, erases = false, isThorough } = options
    const freed = { chunks: 0, bytes: 0, reclaimedBytes: 0 }
    let hasSkippedDisk = false
    const onSkippedDisk = () => {
      hasSkippedDisk = true
    }
    const reclaim = async () =>
      (await store.reclaim({ signal, enoughBytes, isThorough })).reclaimedBytes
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
        this.#log.warn({ err }, 'could not stop announcing deleted files')
      })
    }
    try {
      for (let isDone = false; !isDone; ) {
        const before = freed.chunks
        const isAll = await search.free(cacheBytes, (chunks) => free(chunks, reasonToFree(chunks)))
        await free(await this.#quarantined(search, signal), 'corrupt, and nothing needs them')
        await references.unreferenced.noteFreed().catch(ignoreDiskFull)
        isDone = isAll || freed.chunks === before
      }
    } catch (error) {
      // Reclaiming what has been freed so far lets the next run continue.
      if (error instanceof DiskFullError) await reclaim().catch(() => {})
      throw error instanceof AssertionError ? await this.#halt(error) : error
    }
    // Reclaiming must come last, because it copies garbage that has not been freed yet to the end
    // of the log, where this sweep cannot free it.
    if (freed.chunks > 0 || options.mustReclaim) freed.reclaimedBytes = await reclaim()
    sweep.collected()
    if (erases && hasSkippedDisk) {
      throw new DpsError(
        'UNAVAILABLE',
        'some garbage could not be freed because a disk is full, failing or being retired',
        {
          hint: 'see: dps-node disk ls',
        },
      )
    }
    if (erases && references.keepsEverything) throw mustKeepAll()
    return freed
  }

  /**
   * Deletes the unreferenced chunks that the sweep allows, and logs them in one line. It first
   * asserts the conditions in docs/internals/deletion.md against the primary records, instead of
   * relying on the reference counts and the sweep's summary.
   *
   * @throws AssertionError if a condition does not hold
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
    // The whole batch is checked before anything is deleted, because it may also contain the chunks
    // below an overlooked root.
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
    // The store cannot handle an exception in the middle of a batch, so the error is thrown
    // afterwards.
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
      // Purged data must leave no trace in the log.
      if (examples.length < LOGGED_CIDS && !options.erases) examples.push(cidText(chunk))
      return true
    }
    const freed = await store.collect(digestsOf(candidates), { ...options, isGarbage })
    if (freed.chunks > 0) this.#log.info({ ...freed, reason, examples }, 'deleted chunks')
    if (failure !== undefined) throw failure
    return freed
  }

  /**
   * Halts all deletions until the next restart, which rebuilds the reference counts. Returns the
   * error to report.
   */
  async #halt(cause: AssertionError): Promise<DpsError> {
    const message = `garbage collection has stopped to protect your files, so this node is not freeing any space (${cause.message})`
    const hint =
      'restart the node so that it rechecks which data to keep. This is a bug; please report it'
    this.#halted = new DpsError('INTERNAL', message, { cause, hint })
    this.#log.error({ err: cause }, 'garbage collection has stopped')
    await this.#components.references.requestRecount().catch((err) => {
      this.#log.warn({ err }, 'could not request a recount of the references')
    })
    return this.#halted
  }

  /**
   * Returns the quarantined chunks that are no longer needed. They are not in the chunk index, so
   * the regular garbage search does not find them.
   */
  async #quarantined(search: GarbageSearch, signal: AbortSignal): Promise<ChunkInfo[]> {
    const corrupt: ChunkInfo[] = []
    for await (const chunk of this.#components.store.corruptChunks({ signal })) corrupt.push(chunk)
    return search.garbageAmong(corrupt)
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
  return new DpsError(
    'UNAVAILABLE',
    "can't free space yet: this node is still determining which data to keep",
  )
}

function leasedSpaces({ leased }: UnreferencedSpace): LeasedSpace[] {
  return [...leased].map(([{ purpose, subject, expiresAt, isSuspended }, totals]) => {
    return { purpose, subject, ...totals, untilMs: expiresAt, isRunning: !isSuspended }
  })
}

/**
 * An async iterable of the latest progress. A slow consumer skips events but never delays the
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
