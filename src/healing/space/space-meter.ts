/** Explains every byte that this node has on its disks. */
import type { CID } from 'multiformats/cid'
import {
  type AbortOptions,
  type Clock,
  DISK_REST_MS,
  DpsError,
  hasPassedMultipleOf,
  type Part,
  raceSignal,
} from '../../base/index.js'
import { digestKey, digestOf } from '../../content/index.js'
import {
  isOnlyForHistory,
  pastVersions,
  ROOT_DIRECTORY,
  type SpaceUse,
  type StateReader,
  statEntry,
  UPLOADS_FOLDER,
  type View,
} from '../../metadata/index.js'
import type { ChunkInfo, ChunkStore, Lease, References } from '../../store/index.js'
import type { CachedContents } from './cached-contents.js'
import type { Collector } from './collector.js'
import { ImaginedRemovals } from './imagined-removals.js'
import type { LastCopies } from './last-copies.js'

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

export interface SpaceMeterComponents {
  metadata: StateReader
  store: Pick<ChunkStore, 'list'>
  references: Pick<
    References,
    'settle' | 'uncounted' | 'referenced' | 'leaseOf' | 'simulateUnplace'
  >
  cache: Pick<CachedContents, 'find' | 'chunksOf'>
  collector: Pick<Collector, 'exclusive'>
  /** Chunks that no collection frees count as files. @default none */
  lastCopies?: Pick<LastCopies, 'find'>
  /** Whether a lease belongs to a peer's upload that has ended. It is released by the next collection. */
  hasEnded(view: View, lease: Lease): boolean
  folders(): Promise<FolderBytes>
  /** Returns another number whenever the result may have changed. */
  changes(): number
  /** `now` is the cluster's time. */
  clock: Clock
}

/** A measurement reads the index of all chunks. Those for dashboards take at most this share of the time. */
const SHARE = 0.01
/** The same for slow measurements that callers ask for. */
const SHARE_ON_DEMAND = 0.2
/** Time between two measurements for dashboards, while something changes. */
const CHANGED_MS = 15_000
/** A caller waits this long for a new measurement. */
const WAIT_MS = 2_000
/** The key and the framing of one chunk in its database, about. */
const RECORD_BYTES = 100
const RUN_CHUNKS = 512

export class SpaceMeter implements Part {
  readonly serviceId = 'space-meter'
  readonly #components: SpaceMeterComponents
  readonly #peerId: string
  readonly #stopping = new AbortController()
  #use: SpaceUse | undefined
  #last: { endedMs: number; tookMs: number; changes: number | undefined }
  #running: Promise<void> | undefined

  constructor(components: SpaceMeterComponents, { peerId }: { peerId: string }) {
    this.#components = components
    this.#peerId = peerId
    this.#last = { endedMs: components.clock.monotonicMs(), tookMs: 0, changes: undefined }
  }

  async stop(): Promise<void> {
    this.#stopping.abort(new DpsError('CANCELLED', 'the node is stopping'))
    await this.#running
  }

  /** Returns the last result at once, and starts a new measurement if one is due. Undefined before the first. */
  latest(): SpaceUse | undefined {
    const isDue = this.ageMs >= Math.max(CHANGED_MS, this.#last.tookMs / SHARE)
    if (isDue && this.#mayDiffer()) void this.#refresh()
    return this.#use
  }

  #mayDiffer(): boolean {
    const { changes, clock } = this.#components
    const last = this.#last
    return last.changes !== changes() || hasPassedMultipleOf(DISK_REST_MS, clock, last.endedMs)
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
    } else if (this.ageMs >= tookMs / SHARE_ON_DEMAND && this.#mayDiffer()) void this.#refresh()
    return this.#use
  }

  /** Never rejects: after a failure, for example of a disk, the result is not known. */
  #refresh(): Promise<void> {
    const { collector, clock } = this.#components
    const { signal } = this.#stopping
    this.#running ??= collector
      .exclusive(async () => {
        const startedMs = clock.monotonicMs()
        const changes = this.#components.changes()
        this.#use = await this.measure({ signal }).catch(() => undefined)
        const endedMs = clock.monotonicMs()
        this.#last = { endedMs, tookMs: endedMs - startedMs, changes: this.#use && changes }
      })
      .catch(() => {})
      .finally(() => {
        this.#running = undefined
      })
    return this.#running
  }

  /** The parts add up to the size of the node's files. */
  async measure(options: AbortOptions = {}): Promise<SpaceUse> {
    const { references, folders } = this.#components
    options.signal?.throwIfAborted()
    // On a full disk, the counts can't be brought up to date. The newest contents are then missing in them.
    const uncounted = await references.settle(options).then(
      (): CID[] => [],
      () => references.uncounted(),
    )
    const view = await this.#components.metadata.read({ ...options, stale: true })
    const current = new Map(uncounted.map((cid) => [digestKey(digestOf(cid)), cid]))
    const onPast = (cid: CID) => current.delete(digestKey(digestOf(cid)))
    const past = await this.#measurePast(view, onPast, options)
    const chunks = await this.#sortChunks(
      view,
      { all: uncounted, current: [...current.values()] },
      options,
    )
    const files = await folders()
    const besideBytes = Math.max(0, files.chunks - chunks.allBytes)
    const recordBytes = Math.min(besideBytes, chunks.count * RECORD_BYTES)
    const pastBytes = past.versionsBytes + past.historyBytes + past.partsBytes
    return {
      filesBytes: Math.max(0, chunks.referencedBytes - pastBytes),
      versionsBytes: past.versionsBytes + chunks.uncountedPastBytes,
      historyBytes: past.historyBytes + files.history,
      uploadsBytes: past.partsBytes + chunks.leasedBytes,
      cacheBytes: chunks.cacheBytes,
      garbageBytes: chunks.garbageBytes + besideBytes - recordBytes,
      metadataBytes: files.other + recordBytes,
      ballastBytes: files.ballast,
    }
  }

  async #sortChunks(view: View, uncounted: { all: CID[]; current: CID[] }, options: AbortOptions) {
    const { store, references, cache, hasEnded, lastCopies } = this.#components
    const isLeased = (chunk: ChunkInfo) => {
      const lease = references.leaseOf(chunk)
      return lease !== undefined && !hasEnded(view, lease)
    }
    const isCached = await cache.find(options)
    const isLast = await lastCopies?.find({ ...options, isFull: true })
    const isUncounted = await cache.chunksOf(uncounted.all, options)
    const isUncountedFile = await cache.chunksOf(uncounted.current, options)
    const sums = {
      count: 0,
      allBytes: 0,
      referencedBytes: 0,
      uncountedPastBytes: 0,
      leasedBytes: 0,
      cacheBytes: 0,
      garbageBytes: 0,
    }
    const run: ChunkInfo[] = []
    const sort = async () => {
      const referenced = await references.referenced(run.map(({ digest }) => digest))
      for (const chunk of run.splice(0)) {
        const { digest, sizeBytes } = chunk
        sums.count++
        sums.allBytes += sizeBytes
        if (referenced.has(digestKey(digest)) || isUncountedFile(chunk) || isLast?.(chunk))
          sums.referencedBytes += sizeBytes
        else if (isUncounted(chunk)) sums.uncountedPastBytes += sizeBytes
        else if (isCached(chunk)) sums.cacheBytes += sizeBytes
        else if (isLeased(chunk)) sums.leasedBytes += sizeBytes
        else sums.garbageBytes += sizeBytes
      }
    }
    for await (const chunk of store.list(options)) if (run.push(chunk) === RUN_CHUNKS) await sort()
    if (run.length > 0) await sort()
    return sums
  }

  /** The referenced chunks that no current file needs. Calls `onPast` for each such content. */
  async #measurePast(view: View, onPast: (cid: CID) => void, options: AbortOptions) {
    const { references, clock } = this.#components
    const unplace = references.simulateUnplace()
    const simulateUnplace = () => (cid: CID) => {
      onPast(cid)
      return unplace(cid)
    }
    const removals = new ImaginedRemovals({
      view,
      references: { simulateUnplace },
      peerId: this.#peerId,
    })
    const sums = { versionsBytes: 0, historyBytes: 0, partsBytes: 0 }
    const parts = multipartFolder(view)
    if (parts !== undefined) sums.partsBytes = await removals.remove(parts, options)
    for await (const page of pastVersions(view, options)) {
      for (const version of page) {
        const isHistory = isOnlyForHistory(view, version, clock.now())
        const bytes = await removals.remove(version.entry, options)
        sums[isHistory ? 'historyBytes' : 'versionsBytes'] += bytes
      }
    }
    return sums
  }
}

/** The folder with the parts of unfinished S3 uploads, if there is one. */
function multipartFolder(view: View) {
  try {
    return statEntry(view, { directoryId: ROOT_DIRECTORY, names: [UPLOADS_FOLDER] })
  } catch (error) {
    if (error instanceof DpsError && error.code === 'NOT_FOUND') return undefined
    throw error
  }
}
