/** Explains every byte that this node has on its disks, from counters. It reads only what has changed. */
import type { CID } from 'multiformats/cid'
import {
  type AbortOptions,
  type Clock,
  DISK_REST_MS,
  DpsError,
  delay,
  hasPassedMultipleOf,
  type Part,
  raceSignal,
  restAfter,
} from '../../base/index.js'
import { type Digest, digestKey, digestOf } from '../../content/index.js'
import type { SpaceUse, StateReader, View } from '../../metadata/index.js'
import type { ChunkInfo, ChunkStore, Lease, References } from '../../store/index.js'
import type { CachedContents } from './cached-contents.js'
import type { Collector } from './collector.js'
import { type GarbageComponents, GarbageSearch } from './garbage.js'
import { PastMeter, type PastMeterComponents } from './past-meter.js'

/** The sizes of the node's files, in bytes. */
export interface FolderBytes {
  /** The chunk databases of all disks. */
  chunks: number
  /** The sealed states of the history. */
  history: number
  ballast: number
  /** Everything else. */
  other: number
}

export interface SpaceMeterComponents extends GarbageComponents, PastMeterComponents {
  metadata: StateReader
  store: Pick<ChunkStore, 'stats'>
  references: GarbageComponents['references'] &
    Pick<References, 'settle' | 'settleSome' | 'uncounted' | 'simulateUnplace'>
  cache: NonNullable<GarbageComponents['cache']> & Pick<CachedContents, 'chunksOf'>
  collector: Pick<Collector, 'exclusive' | 'isNearlyFull'>
  /** Whether a lease belongs to a peer's upload that has ended. It is released by the next collection. */
  hasEnded(view: View, lease: Lease): boolean
  folders(): Promise<FolderBytes>
  /** Returns another number whenever the result may have changed. */
  changes(): number
  /** `now` is the cluster's time. */
  clock: Clock
}

/** A measurement after large changes is slow. Those for dashboards take at most this share of the time. */
const SHARE = 0.01
/** The same for slow measurements that callers ask for. */
const SHARE_ON_DEMAND = 0.2
/** The share for counting the references of many new files before such a measurement, and the longest time for that. */
const SHARE_OF_COUNTING = 0.05
const COUNTING_MS_MAX = 120_000
/** Time between two measurements for dashboards, while something changes. */
const CHANGED_MS = 15_000
/** A caller waits this long for a new measurement. */
const WAIT_MS = 2_000
/** The key and the framing of one chunk in its database, about. */
const RECORD_BYTES = 100

export class SpaceMeter implements Part {
  readonly serviceId = 'space-meter'
  readonly #components: SpaceMeterComponents
  readonly #past: PastMeter
  readonly #stopping = new AbortController()
  #use: SpaceUse | undefined
  #last: { endedMs: number; tookMs: number; changes: number | undefined }
  #running: Promise<void> | undefined
  #counting: Promise<void> | undefined

  constructor(components: SpaceMeterComponents, { peerId }: { peerId: string }) {
    this.#components = components
    this.#past = new PastMeter(components, { peerId })
    this.#last = { endedMs: components.clock.monotonicMs(), tookMs: 0, changes: undefined }
  }

  async stop(): Promise<void> {
    this.#stopping.abort(new DpsError('CANCELLED', 'the node is stopping'))
    await this.#counting
    await this.#running
  }

  /** Returns the last result at once, and starts a new measurement if one is due. Undefined before the first. */
  latest(): SpaceUse | undefined {
    const isDue = this.ageMs >= Math.max(CHANGED_MS, restAfter(this.#last.tookMs, SHARE))
    if (isDue && this.#mayDiffer() && this.#running === undefined) {
      // After a failure, the measurement finds out what can be known.
      this.#counting ??= this.#countSlowly()
        .catch(() => {})
        .then(() => {
          this.#counting = undefined
          void this.#refresh()
        })
    }
    return this.#use
  }

  /** Counting many files at once would slow down the requests that store them. The rests hold no lock, so they delay nobody else. */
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
      const restMs = Math.min(restAfter(nowMs - startedMs, SHARE_OF_COUNTING), endMs - nowMs)
      await delay(restMs, { signal: this.#stopping.signal })
    }
  }

  #mayDiffer(): boolean {
    const { changes, clock } = this.#components
    const last = this.#last
    return last.changes !== changes() || hasPassedMultipleOf(DISK_REST_MS, clock, last.endedMs)
  }

  /** Lets the next measurement read all past versions, instead of estimating their size. For scrubbing. */
  forgetPast(): Promise<void> {
    return this.#past.forget()
  }

  /** The time since the last result, in milliseconds. */
  get ageMs(): number {
    return this.#components.clock.monotonicMs() - this.#last.endedMs
  }

  /**
   * Measures now, and returns the last result if that takes long. After a slow measurement, it returns the last result at
   * once. The next one then runs in the background, if something has changed.
   */
  async current(): Promise<SpaceUse | undefined> {
    const { tookMs } = this.#last
    if (tookMs <= WAIT_MS) {
      await raceSignal(this.#refresh(), AbortSignal.timeout(WAIT_MS)).catch(() => {})
    } else if (this.ageMs >= restAfter(tookMs, SHARE_ON_DEMAND) && this.#mayDiffer())
      void this.#refresh()
    return this.#use
  }

  /** Never rejects: after a failure, for example of a disk, the result is not known. */
  #refresh(): Promise<void> {
    const { collector, clock } = this.#components
    const { signal } = this.#stopping
    const refresh = async () => {
      // The time in which a collection runs doesn't count.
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

  /** The parts add up to the size of the node's files. */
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
    // The counters may include chunks of a disk that is away. No part takes more than the others have left.
    let leftBytes = stored.bytes
    const take = (bytes: number) => {
      const taken = Math.min(bytes, leftBytes)
      leftBytes -= taken
      return taken
    }
    const [leasedBytes, cacheBytes, garbageBytes] = [
      take(loose.uploads),
      take(loose.cache),
      take(loose.garbage),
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
    // On a full disk, the counts and the groups can't be brought up to date. The newest contents are then missing in them.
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
