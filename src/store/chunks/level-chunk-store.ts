/**
 * Stores the chunks of one disk in LevelDB. The store has three parts: an append-only log of
 * records (the volumes in `chunks/`), an index that can be rebuilt from the log (`index/`), and an
 * in-memory list of recent chunks that are not indexed yet.
 *
 * All code here preserves one ordering: a record is written, then a barrier makes it durable, and
 * only then is it indexed. Deletion is the reverse: the removal of the index entry is durable
 * before the record is cleared. As a result, the index never points to a missing record, no matter
 * when the process is interrupted. Until a chunk is indexed, lookups find it in the recent list.
 *
 * Freeing space takes two steps. `collect` removes index entries, and `reclaim` later copies the
 * live records out of sparse regions and clears those regions. Neither step locks out puts or gets.
 * To avoid a race with the collector, a put adds its digests to its lease before the first lookup,
 * and treats a chunk that is already marked for deletion as absent.
 *
 * A record that fails its CRC check is quarantined instead of deleted. It counts as absent, so that
 * the chunk is stored again, but it stays on disk in case the read error was transient.
 */
import {
  type AbortOptions,
  type Clock,
  DiskFullError,
  DpsError,
  type Part,
  raceSignal,
  SerialQueue,
  systemClock,
  toDpsError,
} from '../../base/index.js'
import { type Digest, digestHex, digestKey, MAX_CHUNK_BYTES, sha256 } from '../../content/index.js'
import { type Log, type Metrics, silentLog } from '../../observability/index.js'
import {
  BALLAST_BYTES,
  DiskSpace,
  type SharedSpace,
  type SpaceCheck,
} from '../data-dir/disk-space.js'
import { StallWatch } from '../data-dir/stall-watch.js'
import { sharedLookups } from '../lookups.js'
import { checksums } from './checksums.js'
import type { IndexEntry, Totals } from './chunk-index.js'
import type { NewRecord, SharedSequence } from './chunk-log.js'
import {
  type BarrierOptions,
  type ChunkCollectOptions,
  type ChunkInfo,
  type ChunkPutOptions,
  type ChunkStore,
  type CorruptChunk,
  isAlmostFull,
  type NewChunk,
  type PartOfChunk,
  type ReclaimOptions,
  type RecountOptions,
  type StoredChunk,
  type StoreStats,
} from './chunk-store.js'
import { Databases } from './databases.js'
import { GroupBarrier } from './group-barrier.js'
import { type Location, recordOfKey } from './keys.js'
import { LostChunks } from './lost-chunks.js'
import { OwnWrites } from './own-writes.js'
import { type RecentChunk, RecentChunks } from './recent-chunks.js'
import { placeOf, reclaim } from './reclaim.js'
import { RecordReader } from './record-reader.js'
import { reindex } from './reindex.js'
import { storeMetrics } from './store-metrics.js'
import { SyncReadLimiter } from './sync-read-limiter.js'
import { REPAIR_HINT, type VolumeSizes } from './volumes.js'

export interface LevelChunkStoreComponents {
  log?: Log
  clock?: Clock
  metrics?: Metrics
  /**
   * Called for every corrupt record that is found. If omitted, the corruption is logged instead.
   */
  onCorruption?(corruption: CorruptChunk): void
  /**
   * Called for every corrupt record, and for every repair of a volume that has lost chunks.
   * @param place identifies the fault within this disk
   */
  onDiskError?(place: string, digest?: Digest): void
  /** Tracks all reads and writes to detect a hung disk. */
  stalls?: StallWatch
}

export interface LevelChunkStoreInit {
  /** The disk's folder, which contains `disk.json`, `chunks/`, `index/` and `ballast`. */
  path: string
  /**
   * Free disk space, in bytes, that puts must leave unused.
   * @default derived from the size of the disk
   */
  reserveBytes?: number | undefined
  /**
   * Maximum total size of the chunks, in bytes. 0 means that only the disk size limits it.
   * @default 0
   */
  capacityBytes?: number
  /** Set if another store uses the same disk. It replaces `capacityBytes`. */
  shared?: (diskBytes: number) => SharedSpace
  /**
   * Maximum size, in bytes, of the ballast file, which is deleted when opening the store needs
   * space. 0 disables it.
   * @default 96 MiB
   */
  ballastBytes?: number
  /**
   * How long a record written by this process is assumed to be intact. If a chunk is put again
   * after this time, its existing record is verified, and is replaced if it is corrupt.
   * @default 1 hour
   */
  trustMs?: number
  /**
   * Runs a repair at startup, which verifies the whole index, opens every volume, and abandons
   * missing volumes.
   * @default false
   */
  repair?: boolean
  /**
   * True for the disk inside the data directory. The node depends on that disk anyway, so small
   * reads from it are allowed to block the event loop.
   * @default false
   */
  isOwn?: boolean
  /**
   * The sequence counter that all disks of a node share.
   * @default a counter private to this store
   */
  sequence?: SharedSequence
  /**
   * A scratch folder on another disk, which the store may overwrite. It is required to open a
   * read-only disk.
   */
  scratch?: string
  /**
   * Overrides the volume and table sizes. Smaller sizes give a small store as many volumes and
   * tables as a large one.
   * @default 32 GiB volumes, with tables sized by the memory budget and the disk
   */
  layout?: Partial<VolumeSizes> | undefined
}

/**
 * Decides which chunks are garbage. No put or lookup that was issued after the decision may reach
 * the store before `mark` has been called.
 */
type GarbageJudge = (chunks: ChunkInfo[], mark: (isGarbage: boolean[]) => void) => Promise<void>

const TRUST_MS = 3600 * 1000
/**
 * Amount of written but unsynced data, in bytes, at which the store starts a barrier on its own to
 * free memory.
 */
const UNINDEXED_BYTES_MAX = 256 * 1024 * 1024
const UNINDEXED_CHUNKS_MAX = 8192
/**
 * Maximum time that durable chunks wait to be indexed in a batch. They are indexed sooner once
 * there are `INDEXED_TOGETHER` of them.
 */
const INDEX_AFTER_MS = 250
const INDEXED_TOGETHER = 512
/**
 * Number of chunks indexed between checkpoints. It limits the number of keys that must be read
 * after a crash.
 */
const CHECKPOINT_CHUNKS = 8192
/** Number of garbage candidates that are looked up, checked and freed in one batch. */
const COLLECT_BATCH = 256

/** A chunk store for one disk, backed by LevelDB. See docs/internals/formats.md#chunk-records. */
export class LevelChunkStore implements ChunkStore, Part {
  readonly serviceId = 'store'
  readonly #init: LevelChunkStoreInit
  readonly #log: Log
  readonly #onCorruption: ((corruption: CorruptChunk) => void) | undefined
  readonly #onDiskError: LevelChunkStoreComponents['onDiskError']
  readonly #space: DiskSpace
  readonly #databases: Databases
  readonly #barrier: GroupBarrier
  readonly #lookUp = sharedLookups((digests) => this.#stalls.track(this.#locateAll(digests)))
  readonly #quick: SyncReadLimiter
  readonly #stalls: StallWatch
  readonly #reads: RecordReader
  readonly #ownWrites: OwnWrites
  readonly #recent = new RecentChunks()
  /** Serialises writes to the index. Each write follows a barrier. */
  readonly #indexing = new SerialQueue()
  /** Recent chunks that a barrier has made durable and that are waiting to be indexed. */
  #durable: RecentChunk[] = []
  #indexTimer: NodeJS.Timeout | undefined
  #sinceCheckpoint = 0
  /** Chunks that are marked for deletion but whose index entries have not been removed yet. */
  readonly #deleting = new Set<string>()
  readonly #puts = new Set<Promise<unknown>>()
  /** Runs collections and reclaims one at a time. */
  readonly #freeing = new SerialQueue()
  readonly #lost = new LostChunks()
  /** The reason why the last reclaim could not finish all its work, if any. */
  #reclaimProblem: DpsError | undefined

  constructor(components: LevelChunkStoreComponents, init: LevelChunkStoreInit) {
    this.#init = init
    this.#log = (components.log ?? silentLog).child({
      component: 'store',
      service_id: this.serviceId,
    })
    this.#onCorruption = components.onCorruption
    this.#onDiskError = components.onDiskError
    this.#stalls = components.stalls ?? new StallWatch({ path: init.path })
    this.#space = new DiskSpace({
      path: init.path,
      reserveBytes: init.reserveBytes,
      capacityBytes: init.capacityBytes ?? 0,
      shared: init.shared,
      ballastBytes: init.ballastBytes ?? BALLAST_BYTES,
    })
    this.#databases = new Databases(
      {
        log: this.#log,
        space: this.#space,
        onRepaired: (err, lostChunks) => {
          // A power cut can also make a repair necessary, but it loses no indexed chunk.
          if (lostChunks > 0) this.#onDiskError?.(`repair ${this.nextSequence}`)
          // If there is an `onCorruption` handler, it reports the lost chunks instead.
          if (lostChunks > 0 && this.#onCorruption !== undefined) return
          this.#log.warn({ err, lostChunks }, 'repaired a corrupt volume; check this disk')
        },
        reopened: () => {
          this.#durable = []
          return this.#lost.afterOpen(this.#databases.index, this.#recent.clear())
        },
      },
      {
        path: init.path,
        repair: init.repair ?? false,
        sequence: init.sequence,
        layout: init.layout,
        scratch: init.scratch,
      },
    )
    this.#barrier = new GroupBarrier({
      run: () => this.#runBarrier(),
      idle: () => this.#puts.size === 0,
      waitingBytes: () => this.#recent.writtenBytes,
    })
    this.#ownWrites = new OwnWrites(components.clock ?? systemClock, init.trustMs ?? TRUST_MS)
    this.#quick = new SyncReadLimiter(init.isOwn ?? false)
    this.#reads = new RecordReader(this.#databases, this.#quick, (digest) =>
      this.#lookUp([digest]).then(([at]) => at),
    )
    if (components.metrics !== undefined) storeMetrics(components.metrics, this)
  }

  /**
   * Returns the error that currently prevents storing chunks, or `undefined` if the store is
   * healthy.
   */
  problem(): DpsError | undefined {
    return this.#stalls.problem() ?? this.#databases.problem() ?? this.#lost.problem()
  }

  /**
   * Returns an error for each volume that was found to be corrupt. The chunks in such a volume
   * count as absent so that they are stored again, but {@link get} still tries to read them.
   * Nothing in these volumes is deleted.
   */
  corruptVolumes(): DpsError[] {
    return this.#databases.log.volumes.corrupt.map(
      ({ corruption }) => new DpsError('DATA_LOSS', corruption!.message, { hint: REPAIR_HINT }),
    )
  }

  /**
   * True if the disk rejects new chunks because its size is unknown and no capacity is configured.
   */
  get isUnmeasured(): boolean {
    return this.#space.hasUnknownSize
  }

  /** A counter that increases whenever records may have been lost. See {@link Databases.losses}. */
  get losses(): number {
    return this.#databases.losses
  }

  /** Number of chunks that {@link corruptChunks} would list. Reading it does no I/O. */
  get quarantinedCount(): number {
    return this.#databases.index.quarantinedCount
  }

  /**
   * Returns an error that explains why data marked for erasure is still on this disk, or undefined
   * if all of it has been erased.
   */
  unerased(): DpsError | undefined {
    const { log, index } = this.#databases
    const { toErase } = index
    if (toErase.length === 0) return undefined
    const corruption = toErase.map((place) => log.volumes.of(place)?.corruption).find(Boolean)
    if (corruption !== undefined)
      return new DpsError('DATA_LOSS', corruption.message, { hint: REPAIR_HINT })
    const waiting = `${log.volumes.path} has not been rewritten yet`
    return this.#reclaimProblem ?? new DpsError('UNAVAILABLE', waiting)
  }

  #isInCorruptVolume({ sequence }: Location): boolean {
    return this.#databases.log.volumes.of(sequence)?.corruption !== undefined
  }

  /** The sequence number that the next record will get. */
  get nextSequence(): number {
    return this.#databases.nextSequence
  }

  /** The highest sequence number that this disk knows without the other disks. */
  get ownSequence(): number {
    return this.#databases.ownSequence
  }

  /**
   * Opens the databases, recovers from any earlier crash, and starts maintaining the ballast file.
   *
   * @throws FAILED_PRECONDITION if the disk is in use (exit code 11) or has a different format,
   *   DATA_LOSS if its marker is corrupt, or RESOURCE_EXHAUSTED if the disk is too full to open
   */
  async start(): Promise<void> {
    await this.#databases.open()
    this.#ownWrites.mark(this.nextSequence)
    await this.#space.keepBallast()
  }

  /**
   * Waits for any running collection or reclaim, syncs and indexes the pending chunks, and closes
   * the databases.
   */
  async stop(): Promise<void> {
    await this.#freeing.settled()
    // Chunks that were put without a barrier are worth keeping, but no caller relies on them, so
    // errors are ignored.
    await this.barrier().catch(() => {})
    await this.#indexDurable()
    await this.#space.stop()
    await this.#databases.close({ checkpoint: this.#firstUnindexed() })
  }

  /**
   * Appends the chunks that are not already stored intact to the log. See {@link ChunkStore.put}.
   */
  put(chunks: readonly NewChunk[], options: ChunkPutOptions = {}): Promise<{ stored: boolean }[]> {
    const work = this.#put(chunks, options)
    this.#puts.add(work)
    const done = () => {
      this.#puts.delete(work)
      this.#barrier.startIfReady()
    }
    work.then(done, done)
    return work
  }

  async #put(
    chunks: readonly NewChunk[],
    { lease, signal, isLast, isCache, reserveShare }: ChunkPutOptions,
  ): Promise<{ stored: boolean }[]> {
    signal?.throwIfAborted()
    const digests = chunks.map(({ digest }) => digest)
    const keys = digests.map(digestKey)
    // Protect the chunks before the first lookup. Any chunk that the collector has not marked by
    // now is then safe.
    lease?.protect(digests)
    const isDeleting = keys.map((key) => this.#deleting.has(key))
    await this.#databases.writable()
    const found = this.#locateNow(digests) ?? (await this.#lookUp(digests))
    const checks = chunks.map(({ digest }, i) => {
      const at = found[i]
      if (at === undefined || isDeleting[i] || this.#isInCorruptVolume(at)) return false
      if (this.#recent.has(keys[i]!)) return true
      return this.#ownWrites.has(at.sequence, this.nextSequence) || this.#isIntact(digest, at)
    })
    const hits = checks.every((each) => each === false) ? checks : await Promise.all(checks)
    signal?.throwIfAborted()
    const fresh = chunks.filter((_, i) => !hits[i])
    if (fresh.length > 0) await this.#checkSpace(fresh, { isCache, reserveShare })
    // Don't `await` between here and the append, so that two concurrent puts of the same chunk
    // store it only once.
    const records: NewRecord[] = []
    const waits: Promise<void>[] = []
    const { log } = this.#databases
    const added: RecentChunk[] = []
    const stored = chunks.map(({ digest, kind, bytes }, i) => {
      const recent = this.#recent.get(keys[i]!)
      if (recent !== undefined) {
        if (recent.written) waits.push(recent.written)
        return { stored: false }
      }
      if (hits[i]) return { stored: false }
      const sizeBytes = bytes.length
      const at = { kind, sizeBytes, ...checksums(bytes), sequence: log.reserve(sizeBytes) }
      records.push({ digest, at, bytes })
      const isNew = found[i] === undefined || isDeleting[i] === true
      // Copy the digest, because it may be a view of a much larger message.
      const entry: RecentChunk = { digest: digest.slice(), at, written: undefined, isNew }
      this.#recent.add(keys[i]!, entry)
      added.push(entry)
      return { stored: true }
    })
    if (added.length > 0) {
      // The lease can cover new chunks by sequence number, so a long publish doesn't hold every
      // digest in memory.
      lease?.markNew(added.map(({ digest }) => digest))
      waits.push(this.#write(records, added, isLast && this.#puts.size === 1))
    }
    if (waits.length > 0) await Promise.all(waits)
    return stored
  }

  async #isIntact(digest: Digest, at: Location): Promise<boolean> {
    const read = await this.#reads.read(digest, at)
    // A record that was collected in the meantime is not corrupt.
    if (read === undefined) return false
    if ('reason' in read) this.#reportCorruption(digest, read.at, read.reason)
    return 'bytes' in read
  }

  async #checkSpace(chunks: readonly NewChunk[], options: SpaceCheck): Promise<void> {
    let bytes = 0
    for (const { bytes: each } of chunks) {
      if (each.length > MAX_CHUNK_BYTES) {
        throw new DpsError(
          'INVALID_ARGUMENT',
          `chunk of ${each.length} bytes exceeds the 4 MiB limit`,
        )
      }
      bytes += each.length
    }
    await this.#space.checkSpace(bytes, () => this.#totals().bytes, options)
  }

  #write(
    records: readonly NewRecord[],
    chunks: readonly RecentChunk[],
    isLast?: boolean,
  ): Promise<void> {
    const bytes = records.reduce((sum, { at }) => sum + at.sizeBytes, 0)
    this.#space.noteQueued(bytes)
    const written = this.#stalls.track(this.#databases.log.append(records, isLast)).then(
      () => {
        this.#space.noteQueued(-bytes)
        this.#recent.markWritten(chunks)
        const { writtenBytes, writtenChunks } = this.#recent
        if (writtenBytes >= UNINDEXED_BYTES_MAX || writtenChunks >= UNINDEXED_CHUNKS_MAX) {
          this.barrier().catch(() => {})
        }
      },
      (error) => {
        this.#space.noteQueued(-bytes)
        this.#recent.remove(chunks)
        this.#databases.reportFailure()
        throw error
      },
    )
    for (const chunk of chunks) chunk.written = written
    return written
  }

  /**
   * Waits until all earlier puts are durable, sharing one disk sync with concurrent callers. See
   * {@link ChunkStore.barrier}.
   */
  barrier({ signal, maxDelayMs }: BarrierOptions = {}): Promise<void> {
    return raceSignal(this.#barrier.wait(maxDelayMs), signal)
  }

  async #runBarrier(): Promise<void> {
    await Promise.allSettled([...this.#puts])
    await this.#databases.writable()
    const chunks = this.#recent.takeWritten()
    try {
      await this.#stalls.track(this.#databases.log.sync())
    } catch (error) {
      this.#databases.reportFailure()
      throw error
    }
    for (const chunk of chunks) this.#durable.push(chunk)
    if (this.#durable.length >= INDEXED_TOGETHER) void this.#indexDurable()
    else if (chunks.length > 0) {
      this.#indexTimer ??= setTimeout(() => this.#indexDurable(), INDEX_AFTER_MS).unref()
    }
    this.#lost.markDurable(chunks)
    const loss = this.#lost.problem()
    if (loss !== undefined) throw loss
  }

  /** Adds all durable chunks to the index, and resolves once that is done. Never rejects. */
  #indexDurable(): Promise<void> {
    clearTimeout(this.#indexTimer)
    this.#indexTimer = undefined
    const chunks = this.#durable.splice(0)
    if (chunks.length > 0) void this.#indexing.run(() => this.#addToIndex(chunks))
    return this.#indexing.settled()
  }

  async #addToIndex(chunks: readonly RecentChunk[]): Promise<void> {
    try {
      await this.#databases.index.add(chunks, () => this.#recent.remove(chunks))
      this.#sinceCheckpoint += chunks.length
      if (this.#sinceCheckpoint >= CHECKPOINT_CHUNKS) await this.#checkpoint()
    } catch (error) {
      this.#log.error({ err: error }, 'could not write the index')
      this.#databases.reportFailure(error)
    }
  }

  #checkpoint(): Promise<void> {
    this.#sinceCheckpoint = 0
    return this.#databases.checkpoint(this.#firstUnindexed())
  }

  /**
   * Returns the lowest sequence number that may not be indexed yet. All live records below it are
   * in the index.
   */
  #firstUnindexed(): number {
    return this.#recent.firstSequence() ?? this.nextSequence
  }

  /**
   * Checks whether each chunk is stored. Chunks that are marked for deletion or are in a corrupt
   * volume count as absent.
   */
  async has(digests: readonly Digest[], options: ChunkPutOptions = {}): Promise<boolean[]> {
    const { lease, signal } = options
    signal?.throwIfAborted()
    lease?.protect(digests)
    const isDeleting = digests.map((digest) => this.#deleting.has(digestKey(digest)))
    const found = this.#locateNow(digests) ?? (await this.#lookUp(digests))
    const present = found.map(
      (at, i) => at !== undefined && !isDeleting[i] && !this.#isInCorruptVolume(at),
    )
    if (lease !== undefined) lease.markNew(digests.filter((_, i) => !present[i]))
    return present
  }

  /**
   * Returns the metadata of each chunk without reading its record, or undefined for a chunk that is
   * not stored.
   */
  async info(
    digests: readonly Digest[],
    options: AbortOptions = {},
  ): Promise<(ChunkInfo | undefined)[]> {
    options.signal?.throwIfAborted()
    const found = await this.#locateAll(digests)
    return found.map((at, i) => at && infoOf({ digest: digests[i]!, at }))
  }

  /**
   * Reads a chunk and verifies its CRC, quarantining the record if it is corrupt. See
   * {@link ChunkStore.get}.
   */
  async get(digest: Digest, options: AbortOptions = {}): Promise<StoredChunk | undefined> {
    options.signal?.throwIfAborted()
    // Hide a chunk that is being deleted, so that a caller that protected it too late doesn't rely
    // on it.
    const key = this.#deleting.size > 0 ? digestKey(digest) : undefined
    if (key !== undefined && this.#deleting.has(key) && !this.#recent.has(key)) return undefined
    // Check the quarantine first, because a repair may release the chunk from it during the lookup.
    const quarantined =
      this.quarantinedCount > 0 ? this.#databases.index.findQuarantined(digest) : undefined
    const [at] = this.#locateNow([digest]) ?? (await this.#lookUp([digest]))
    if (at === undefined) return this.#retryQuarantined(digest, quarantined)
    const bytes = this.#reads.readNow(digest, at)
    if (bytes !== undefined) return { kind: at.kind, bytes }
    const read = await this.#stalls.track(this.#reads.read(digest, at))
    if (read === undefined) return undefined
    if ('bytes' in read) return { kind: read.at.kind, bytes: read.bytes }
    // A volume can hold millions of chunks, so those in a corrupt volume are not quarantined
    // individually.
    const isOfVolume = this.#isInCorruptVolume(read.at)
    if (!isOfVolume) {
      await this.#indexDurable()
      const { index } = this.#databases
      const isNew = await index.quarantine(digest, read.at, read.reason)
      // Another reader, or the repair of its volume, may have reported it in the meantime.
      if (isNew || index.findQuarantined(digest) === undefined)
        this.#reportCorruption(digest, read.at, read.reason)
    }
    throw new DpsError('DATA_LOSS', `chunk ${digestHex(digest)} is damaged: ${read.reason}`, {
      hint: isOfVolume ? REPAIR_HINT : 'run: dps-node verify --repair',
    })
  }

  /**
   * Retries reading a quarantined chunk, and stores it again if it is intact. The original failure
   * may have had a transient cause, such as a loose cable, an offline server or too many open
   * files.
   */
  async #retryQuarantined(
    digest: Digest,
    before: Location | undefined,
  ): Promise<StoredChunk | undefined> {
    const at = this.#databases.index.findQuarantined(digest) ?? before
    const read = at && (await this.#stalls.track(this.#reads.read(digest, at)))
    if (read === undefined || !('bytes' in read)) return undefined
    if (Buffer.compare(sha256(read.bytes), digest) !== 0) return undefined
    const chunk = { kind: read.at.kind, bytes: read.bytes }
    // If the disk is full, the chunk stays in quarantine and can still be read from there.
    await this.put([{ digest, ...chunk }]).catch(() => {})
    return chunk
  }

  /**
   * Reads and verifies a byte range of a chunk. Returns undefined if the chunk is not stored or
   * can't be read in part.
   */
  async getPart(digest: Digest, range: PartOfChunk): Promise<Uint8Array | undefined> {
    const [at] = await this.#lookUp([digest])
    return at && this.#stalls.track(this.#reads.readPart(digest, at, range))
  }

  /** Lists all chunks in digest order, after making pending puts durable and indexing them. */
  async *list(options: AbortOptions & { after?: Digest } = {}): AsyncGenerator<ChunkInfo> {
    await this.#settle(options)
    for await (const entries of this.#databases.index.list(options)) {
      for (const entry of entries) yield infoOf(entry)
    }
  }

  /**
   * Lists the live chunks in a sequence range by scanning the log's keys and checking them against
   * the index.
   */
  async *listStored(
    options: AbortOptions & { from: number; to: number },
  ): AsyncGenerator<ChunkInfo> {
    await this.#settle(options)
    const { log, index } = this.#databases
    for await (const keys of log.keysFrom(options.from, options.to, { trustsNewTables: true })) {
      options.signal?.throwIfAborted()
      const entries = keys.flatMap((key) => recordOfKey(key) ?? [])
      const found = await index.find(entries.map(({ digest }) => digest))
      yield* entries.filter(({ at }, i) => found[i]?.sequence === at.sequence).map(infoOf)
    }
  }

  /** Lists the quarantined chunks, each with the reason for its quarantine. */
  async *corruptChunks(options: AbortOptions = {}): AsyncGenerator<CorruptChunk> {
    await this.#settle(options)
    for await (const corruption of this.#databases.index.quarantined()) {
      options.signal?.throwIfAborted()
      yield { ...infoOf(corruption), reason: corruption.reason }
    }
  }

  /** Quarantines a chunk and reports it as corrupt. Does nothing if the chunk is not stored. */
  async quarantine(digest: Digest, reason: string, options: AbortOptions = {}): Promise<void> {
    await this.#settle(options)
    const [at] = await this.#lookUp([digest])
    if (at === undefined) return
    const done = await this.#databases.index.quarantine(digest, at, reason)
    if (done) this.#reportCorruption(digest, at, reason)
  }

  /** Waits until all earlier puts are durable and indexed. */
  async #settle(options: AbortOptions = {}): Promise<void> {
    if (this.#recent.size > this.#durable.length) await this.barrier(options)
    else await this.#databases.readable()
    await this.#indexDurable()
  }

  /**
   * Durably removes the index entries of the candidates that are garbage, and returns their count
   * and size. Their disk space is freed later by {@link reclaim}.
   */
  collect(
    candidates: AsyncIterable<Digest>,
    options: ChunkCollectOptions,
  ): Promise<{ chunks: number; bytes: number }> {
    const judge: GarbageJudge = async (chunks, mark) =>
      mark(chunks.map((chunk) => options.isGarbage(chunk)))
    return this.collectWith(candidates, judge, options)
  }

  /** Like {@link collect}, for a caller that needs time to decide what is garbage. */
  collectWith(
    candidates: AsyncIterable<Digest> | Iterable<Digest>,
    judge: GarbageJudge,
    options: Omit<ChunkCollectOptions, 'isGarbage'>,
  ): Promise<{ chunks: number; bytes: number }> {
    return this.#whileFreeing(options, async () => {
      const freed = { chunks: 0, bytes: 0 }
      let batch: Digest[] = []
      const free = async () => {
        for (const info of await this.#free(batch, judge, options.erases)) {
          freed.chunks++
          freed.bytes += info.sizeBytes
        }
        batch = []
      }
      for await (const digest of candidates) {
        options.signal?.throwIfAborted()
        batch.push(digest)
        if (batch.length === COLLECT_BATCH) await free()
      }
      await free()
      // The removal of the index entries must be durable before any record is cleared.
      if (freed.chunks > 0) await this.#checkpoint()
      return freed
    })
  }

  async #free(
    digests: readonly Digest[],
    judge: GarbageJudge,
    erases = false,
  ): Promise<ChunkInfo[]> {
    if (digests.length === 0) return []
    const found = await this.#databases.index.find(digests)
    const isIndexed = (digest: Digest) => !this.#recent.has(digestKey(digest))
    const entries = digests.flatMap((digest, i) => {
      const at = found[i] ?? this.#databases.index.findQuarantined(digest)
      return at !== undefined && isIndexed(digest) ? { digest, at } : []
    })
    if (entries.length === 0) return []
    let deleting: IndexEntry[] = []
    try {
      await judge(entries.map(infoOf), (isGarbage) => {
        deleting = entries.filter(({ digest }, i) => isGarbage[i] && isIndexed(digest))
        for (const { digest } of deleting) this.#deleting.add(digestKey(digest))
      })
      const { log, index } = this.#databases
      const placeToErase = erases ? (at: Location) => placeOf(log, at) : undefined
      return (await index.remove(deleting, placeToErase)).map(infoOf)
    } finally {
      for (const { digest } of deleting) this.#deleting.delete(digestKey(digest))
    }
  }

  #whileFreeing<T>(options: AbortOptions, work: () => Promise<T>): Promise<T> {
    return this.#freeing.run(async () => {
      this.#databases.checkFreeing()
      // Like opening, freeing starts by flushing the log files to tables, which needs free space.
      await this.#space.ensureSpaceToReopen(this.#databases.writtenPaths).catch(() => {})
      await this.#settle(options)
      return work().catch((error) => {
        if (error instanceof DiskFullError) this.#databases.reportFailure(error)
        throw error
      })
    })
  }

  /**
   * Frees the disk space of collected chunks by rewriting sparse regions of the log. See
   * {@link ChunkStore.reclaim}.
   */
  reclaim(options: ReclaimOptions = {}): Promise<{ reclaimedBytes: number }> {
    const reclaiming = this.#whileFreeing(options, async () => {
      const { reclaimedBytes, noRoom } = await this.#space.withoutRefill(async (freeUpSpace) =>
        reclaim(
          {
            databases: this.#databases,
            reads: this.#reads,
            freeBytes: () => this.#space.freeBytes(),
            freeUpSpace,
            isAlmostFull: isAlmostFull(await this.stats()),
            indexedBelow: () => this.#firstUnindexed(),
            reindex: (region) => this.#reindex(region, options),
            settle: () => this.#settle(options),
            onCorrupt: async (digest, { at, reason }) => {
              await this.#databases.index.quarantine(digest, at, reason)
              this.#reportCorruption(digest, at, reason)
            },
          },
          options,
        ),
      )
      this.#space.noteReclaim()
      await this.#space.refillBallast()
      if (noRoom !== undefined && noRoom.message !== this.#reclaimProblem?.message)
        this.#log.warn(
          { reason: noRoom.message },
          'cannot reclaim all garbage until the disk has more free space',
        )
      this.#reclaimProblem = noRoom
      return { reclaimedBytes }
    })
    return reclaiming.catch((error) => {
      this.#reclaimProblem = toDpsError(error)
      throw error
    })
  }

  /**
   * Returns the chunk totals and the space usage of this disk. `usedBytes` is cached and may be
   * slightly stale.
   */
  async stats(options: AbortOptions = {}): Promise<StoreStats> {
    options.signal?.throwIfAborted()
    const usedBytes = await this.#space.usedBytes(async () => {
      return (await this.volumeBytes()) + (await this.#databases.index.usedBytes())
    })
    const freeBytes = await this.#space.freeBytes()
    const capacityBytes =
      this.#space.capacityBytes || usedBytes + (this.#space.hasUnknownSize ? 0 : freeBytes)
    const { reserveBytes } = this.#space
    const leftBytes = Math.max(0, Math.min(freeBytes - reserveBytes, capacityBytes - usedBytes))
    return { ...this.#totals(), usedBytes, freeBytes, leftBytes, capacityBytes }
  }

  /** Returns the total size, in bytes, of the files in `chunks/`. */
  volumeBytes(): Promise<number> {
    return this.#databases.log.volumes.usedBytes()
  }

  /**
   * Recomputes the volume sizes and index counters, and reindexes any region whose counters
   * disagree with its entries.
   *
   * @returns whether the totals or any region were wrong
   */
  async recount(options: RecountOptions): Promise<boolean> {
    await this.#databases.readable()
    const { log, index } = this.#databases
    await log.volumes.measure()
    const { wereTotalsWrong, doubted } = await index.recount(options.pace)
    for (const region of doubted) {
      await this.#whileFreeing({}, () => this.#reindex(region))
      await options.pace()
    }
    return wereTotalsWrong || doubted.length > 0
  }

  #reindex(region: number, options?: AbortOptions): Promise<void> {
    this.#log.warn(
      { path: this.#init.path, region },
      'the index is damaged; repairing the affected region',
    )
    const indexedBelow = () => this.#firstUnindexed()
    const settle = () => this.#settle(options)
    return reindex(
      { databases: this.#databases, reads: this.#reads, indexedBelow, settle },
      region,
      options,
    )
  }

  #totals(): Totals {
    const { totals } = this.#databases.index
    const { chunks, bytes } = this.#recent.totals
    return { chunks: totals.chunks + chunks, bytes: totals.bytes + bytes }
  }

  /**
   * Synchronous fast path for `#locateAll`. Returns undefined if the lookup can't be done without
   * waiting.
   */
  #locateNow(digests: readonly Digest[]): (Location | undefined)[] | undefined {
    if (!this.#databases.isHealthy) return undefined
    const { index } = this.#databases
    const located: (Location | undefined)[] = []
    for (const digest of digests) {
      const recent = this.#recent.size > 0 ? this.#recent.get(digestKey(digest)) : undefined
      if (recent?.written !== undefined) return undefined
      const isQuick = () =>
        this.#quick.allows(digests.length - located.length) && index.canFindSync(digest)
      if (recent === undefined && !isQuick()) return undefined
      try {
        located.push(recent?.at ?? this.#quick.run(() => index.findSync(digest)))
      } catch {
        // Fall back to the asynchronous lookup, which reports the error.
        return undefined
      }
    }
    return located
  }

  /**
   * Returns the location of each chunk. Recent chunks are checked first, because their locations
   * are newer than those in the index.
   */
  async #locateAll(digests: readonly Digest[]): Promise<(Location | undefined)[]> {
    await this.#databases.readable()
    const places = digests.map((digest) => this.#recent.get(digestKey(digest)))
    const unknown = digests.filter((_, i) => places[i] === undefined)
    const found = unknown.length === 0 ? [] : await this.#find(unknown)
    let next = 0
    const located: (Location | undefined)[] = []
    for (const [i, recent] of places.entries()) {
      if (recent !== undefined) {
        await recent.written
        located.push(recent.at)
      } else {
        // The chunk may have been put while the index was being read.
        const late = this.#recent.get(digestKey(digests[i]!))
        await late?.written
        located.push(late?.at ?? found[next])
        next++
      }
    }
    return located
  }

  /**
   * Looks up chunks in the index. If the index turns out to be corrupt, waits for it to be rebuilt
   * and retries.
   */
  async #find(digests: readonly Digest[]): Promise<(Location | undefined)[]> {
    try {
      return await this.#databases.index.find(digests)
    } catch (error) {
      if (toDpsError(error).code !== 'DATA_LOSS') throw error
      await this.#databases.readable()
      return this.#databases.index.find(digests)
    }
  }

  #reportCorruption(digest: Digest, at: Location, reason: string): void {
    this.#onDiskError?.(`record ${at.sequence}`, digest)
    if (this.#onCorruption !== undefined) this.#onCorruption({ ...infoOf({ digest, at }), reason })
    else this.#log.error({ digest: digestHex(digest), reason }, 'found a damaged chunk')
  }
}

function infoOf({ digest, at }: IndexEntry): ChunkInfo {
  return { digest, kind: at.kind, sizeBytes: at.sizeBytes, sequence: at.sequence }
}
