/**
 * Breaks down this node's disk usage by purpose, accounting for every byte. It relies on counters,
 * and reads only the data that has changed.
 */
import type { CID } from 'multiformats/cid'
import {
  type AbortOptions,
  type Clock,
  DISK_IDLE_INTERVAL_MS,
  DpsError,
  delay,
  dutyCyclePauseMs,
  hasPassedMultipleOf,
  type Part,
  withDeadline,
} from '../../base/index.js'
import { type Digest, digestKey, digestOf } from '../../content/index.js'
import type { SpaceUse, StateReader, View } from '../../metadata/index.js'
import type { ChunkInfo, ChunkStore, Lease, References } from '../../store/index.js'
import type { CachedContents } from './cached-contents.js'
import type { Collector } from './collector.js'
import { type GarbageComponents, GarbageSearch } from './garbage.js'
import { type PastMeterComponents, VersionSpaceMeter } from './past-meter.js'

/** On-disk sizes of the node's own files, in bytes. */
export interface FolderBytes {
  /** Size of the chunk databases on all disks. */
  chunks: number
  /** Size of the retained states in the history. */
  history: number
  ballast: number
  /** Size of all remaining files. */
  other: number
}

export interface SpaceMeterComponents extends GarbageComponents, PastMeterComponents {
  metadata: StateReader
  store: Pick<ChunkStore, 'stats'>
  references: GarbageComponents['references'] &
    Pick<References, 'settle' | 'settleSome' | 'uncounted' | 'simulateUnplace'>
  cache: NonNullable<GarbageComponents['cache']> & Pick<CachedContents, 'chunksOf'>
  collector: Pick<Collector, 'exclusive' | 'isNearlyFull'>
  /**
   * Checks whether a lease belongs to a peer's upload that has finished. The next collection
   * releases such a lease.
   */
  hasEnded(view: View, lease: Lease): boolean
  folders(): Promise<FolderBytes>
  /**
   * Returns the bytes of removed files in this node's slices and segments, which are still
   * referenced until a compaction.
   * @default 0
   */
  deadBytes?(): number
  /** Returns a counter that changes whenever the measurement may have changed. */
  changes(): number
  /** Clock whose `now` returns the cluster time. */
  clock: Clock
}

/**
 * Maximum fraction of time spent on measurements for dashboards. Measuring is slow after large
 * changes.
 */
const SHARE = 0.01
/** Maximum fraction of time spent on slow measurements that callers explicitly request. */
const SHARE_ON_DEMAND = 0.2
/**
 * Maximum fraction of time spent on counting the references of new files before a measurement.
 * `COUNTING_MS_MAX` limits the total duration.
 */
const SHARE_OF_COUNTING = 0.05
const COUNTING_MS_MAX = 120_000
/** Minimum interval between measurements for dashboards while data is changing. */
const CHANGED_MS = 15_000
/** Maximum time that a caller waits for a fresh measurement. */
const WAIT_MS = 2_000
/** Approximate database overhead per chunk, in bytes, for its key and framing. */
const RECORD_BYTES = 100

/** Service that measures what this node's disk space is used for, and caches the result. */
export class SpaceMeter implements Part {
  readonly serviceId = 'space-meter'
  readonly #components: SpaceMeterComponents
  readonly #past: VersionSpaceMeter
  readonly #stopping = new AbortController()
  #use: SpaceUse | undefined
  #last: { endedMs: number; tookMs: number; changes: number | undefined }
  #running: Promise<void> | undefined
  #counting: Promise<void> | undefined

  constructor(components: SpaceMeterComponents, { peerId }: { peerId: string }) {
    this.#components = components
    this.#past = new VersionSpaceMeter(components, { peerId })
    this.#last = { endedMs: components.clock.monotonicMs(), tookMs: 0, changes: undefined }
  }

  /** Cancels any measurement in progress and waits for it to stop. */
  async stop(): Promise<void> {
    this.#stopping.abort(new DpsError('CANCELLED', 'the node is stopping'))
    await this.#counting
    await this.#running
  }

  /**
   * Returns the cached result immediately, and starts a new measurement if one is due. Returns
   * undefined until the first measurement has finished.
   */
  latest(): SpaceUse | undefined {
    const isDue = this.ageMs >= Math.max(CHANGED_MS, dutyCyclePauseMs(this.#last.tookMs, SHARE))
    if (isDue && this.#mayDiffer() && this.#running === undefined) {
      // If counting fails, the measurement still runs and reports what it can.
      this.#counting ??= this.#countSlowly()
        .catch(() => {})
        .then(() => {
          this.#counting = undefined
          void this.#refresh()
        })
    }
    return this.#use
  }

  /**
   * Counts the references of new files in small steps, because counting many at once would slow
   * down the requests that store them. No lock is held during the pauses, so they delay nothing
   * else.
   */
  async #countSlowly(): Promise<void> {
    const { references, collector, clock } = this.#components
    const endMs = clock.monotonicMs() + COUNTING_MS_MAX
    for (let after: Digest | undefined; ; ) {
      let startedMs = 0
      after = await collector.exclusive(() => {
        startedMs = clock.monotonicMs()
        return references.settleSome(after)
      })
      const nowMs = clock.monotonicMs()
      if (after === undefined || nowMs >= endMs) return
      const restMs = Math.min(dutyCyclePauseMs(nowMs - startedMs, SHARE_OF_COUNTING), endMs - nowMs)
      await delay(restMs, { signal: this.#stopping.signal })
    }
  }

  #mayDiffer(): boolean {
    const { changes, clock } = this.#components
    const last = this.#last
    return (
      last.changes !== changes() || hasPassedMultipleOf(DISK_IDLE_INTERVAL_MS, clock, last.endedMs)
    )
  }

  /**
   * Forces the next measurement to read all earlier versions instead of estimating their size. Used
   * by the scrubber.
   */
  resetVersionEstimate(): Promise<void> {
    return this.#past.forget()
  }

  /** Age of the cached result, in milliseconds. */
  get ageMs(): number {
    return this.#components.clock.monotonicMs() - this.#last.endedMs
  }

  /**
   * Takes a fresh measurement, but falls back to the cached result if it takes too long. If the
   * previous measurement was slow, returns the cached result immediately, and measures in the
   * background if anything has changed.
   */
  async current(): Promise<SpaceUse | undefined> {
    const { tookMs } = this.#last
    if (tookMs <= WAIT_MS) {
      await withDeadline(WAIT_MS, 'measuring the space', () => this.#refresh()).catch(() => {})
    } else if (this.ageMs >= dutyCyclePauseMs(tookMs, SHARE_ON_DEMAND) && this.#mayDiffer())
      void this.#refresh()
    return this.#use
  }

  /**
   * Takes a new measurement and caches it. Never rejects: after an error, such as a disk failure,
   * the result is undefined.
   */
  #refresh(): Promise<void> {
    const { collector, clock } = this.#components
    const { signal } = this.#stopping
    const refresh = async () => {
      // Time spent waiting for a running collection does not count as measuring time.
      const startedMs = await collector.exclusive(async () => clock.monotonicMs())
      const changes = this.#components.changes()
      this.#use = await this.measure({ signal }).catch(() => undefined)
      const endedMs = clock.monotonicMs()
      this.#last = { endedMs, tookMs: endedMs - startedMs, changes: this.#use && changes }
    }
    this.#running ??= refresh()
      .catch(() => {})
      .finally(() => {
        this.#running = undefined
      })
    return this.#running
  }

  /**
   * Measures the disk usage by category. The categories add up to the total size of the node's
   * files.
   */
  async measure(options: AbortOptions = {}): Promise<SpaceUse> {
    const { metadata, collector, cache, folders, hasEnded } = this.#components
    options.signal?.throwIfAborted()
    const { stored, space, uncounted } = await collector.exclusive(() =>
      this.#readCounters(options),
    )
    const view = await metadata.read({ ...options, stale: true })
    const loose = { uploads: 0, cache: space.cache.bytes, garbage: space.garbage.bytes }
    for (const [lease, { bytes }] of space.leased)
      loose[hasEnded(view, lease) ? 'garbage' : 'uploads'] += bytes
    // The counters may include chunks on a disk that is not mounted, so each category is capped at
    // the bytes that are not yet accounted for.
    let leftBytes = stored.bytes
    const take = (bytes: number) => {
      const taken = Math.min(bytes, leftBytes)
      leftBytes -= taken
      return taken
    }
    const [leasedBytes, cacheBytes, garbageBytes] = [
      take(loose.uploads),
      take(loose.cache),
      take(loose.garbage + (this.#components.deadBytes?.() ?? 0)),
    ]
    const current = new Map(uncounted.cids.map((cid) => [digestKey(digestOf(cid)), cid]))
    const onPast = (cid: CID) => current.delete(digestKey(digestOf(cid)))
    const past = await this.#past.measure(view, leftBytes, { ...options, onPast })
    const isCurrent = await cache.chunksOf(current.values(), options)
    const uncountedPast = uncounted.chunks.filter((chunk) => !isCurrent(chunk))
    const files = await folders()
    const besideBytes = Math.max(0, files.chunks - stored.bytes)
    const recordBytes = Math.min(besideBytes, stored.chunks * RECORD_BYTES)
    const versionsBytes = take(uncountedPast.reduce((sum, each) => sum + each.sizeBytes, past.past))
    const historyBytes = take(past.history) + files.history
    const uploadsBytes = take(past.uploads) + leasedBytes
    return {
      filesBytes: leftBytes,
      versionsBytes,
      historyBytes,
      uploadsBytes,
      cacheBytes,
      garbageBytes: garbageBytes + besideBytes - recordBytes,
      metadataBytes: files.other + recordBytes,
      ballastBytes: files.ballast,
    }
  }

  async #readCounters(options: AbortOptions) {
    const { store, references, cache, collector } = this.#components
    const search = new GarbageSearch(this.#components, {
      ...options,
      isFull: collector.isNearlyFull,
    })
    // On a full disk, the reference counts and groups cannot be updated, so they do not include the
    // newest files.
    const cids = await references.settle(options).then(
      (): CID[] => [],
      () => {
        options.signal?.throwIfAborted()
        return references.uncounted()
      },
    )
    const isSorted = await search.sort().catch(() => false)
    const isUncounted = await cache.chunksOf(cids, options)
    const chunks: ChunkInfo[] = []
    const counts = (chunk: ChunkInfo) => {
      if (isUncounted(chunk)) chunks.push(chunk)
      return !isUncounted(chunk)
    }
    const space = await (isSorted ? search.space() : search.spaceWithUnsorted(counts))
    return { stored: await store.stats(options), space, uncounted: { cids, chunks } }
  }
}
