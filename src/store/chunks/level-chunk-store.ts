/**
 * Stores one disk's chunks in LevelDB: a log of records with growing keys (the volumes in `chunks/`), an index
 * that can be rebuilt from the log (`index/`), and a list in memory of chunks that are not
 * durable yet.
 *
 * All code here keeps this order: a record is written, a barrier makes it durable, then it is
 * indexed. When a chunk is deleted, the removal of its index entry is durable before its record
 * is cleared. So the index never lists a missing record, no matter when the process is
 * interrupted.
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
import { BALLAST_BYTES, DiskSpace } from '../disk/disk-space.js'
import { StallWatch } from '../disk/stall-watch.js'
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
  type Damage,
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
import { QuickReads } from './quick-reads.js'
import { type RecentChunk, RecentChunks } from './recent-chunks.js'
import { placeOf, reclaim } from './reclaim.js'
import { RecordReader } from './record-reader.js'
import { reindex } from './reindex.js'
import { storeMetrics } from './store-metrics.js'
import { REPAIR_HINT, type VolumeSizes } from './volumes.js'

export interface LevelChunkStoreComponents {
  log?: Log
  clock?: Clock
  metrics?: Metrics
  /** Called for every record found damaged. Without it, the damage is written to the log. */
  onDamage?(damage: Damage): void
  /** Gets all reads and writes, to notice when the disk hangs. */
  stalls?: StallWatch
}

export interface LevelChunkStoreInit {
  /** The disk's directory: `disk.json`, `chunks/`, `index/`, `ballast`. */
  path: string
  /** Free space on the disk that puts don't use. @default by the size of the disk */
  reserveBytes?: number | undefined
  /** Largest total size of the chunks; 0: limited only by the disk. @default 0 */
  capacityBytes?: number
  /** Largest size of a file that is deleted when opening needs space; 0: none. @default 96 MiB */
  ballastBytes?: number
  /**
   * When a chunk is put again, its record is read to check that it is intact, and stored again if it isn't. Records
   * that this process wrote less than `trustMs` ago are not checked. @default 1 hour
   */
  trustMs?: number
  /** At the start, verifies the whole index, opens every volume, and gives up missing ones. @default false */
  repair?: boolean
  /**
   * True for the disk of the data directory. The node waits for that disk anyway, so small reads from it may block the
   * event loop. @default false
   */
  isOwn?: boolean
  /** Shared by all disks of a node. @default one of its own */
  sequence?: SharedSequence
  /** A folder on another disk, which the store may replace. With it, a read-only disk is opened for reading. */
  scratch?: string
  /** Smaller volumes and tables give a small store the counts of a large one. @default 32 GiB; by the memory budget and the disk */
  layout?: Partial<VolumeSizes> | undefined
}

const TRUST_MS = 3600 * 1000
/** With this much data waiting for a barrier, the store makes one, which frees that memory. */
const UNINDEXED_BYTES_MAX = 256 * 1024 * 1024
const UNINDEXED_CHUNKS_MAX = 8192
/** Durable chunks wait for others before they are indexed: for this time, or until they are so many. */
const INDEX_AFTER_MS = 250
const INDEXED_TOGETHER = 512
/** Chunks between two checkpoints. It bounds the number of keys that are read after a crash. */
const CHECKPOINT_CHUNKS = 8192
/** Number of candidates that are looked up, checked and freed together. */
const COLLECT_BATCH = 256

/** The chunks of one disk, in LevelDB databases. See docs/internals/formats.md#chunk-records. */
export class LevelChunkStore implements ChunkStore, Part {
  readonly serviceId = 'store'
  readonly #init: LevelChunkStoreInit
  readonly #log: Log
  readonly #onDamage: ((damage: Damage) => void) | undefined
  readonly #space: DiskSpace
  readonly #databases: Databases
  readonly #barrier: GroupBarrier
  readonly #lookUp = sharedLookups((digests) => this.#stalls.track(this.#locateAll(digests)))
  readonly #quick: QuickReads
  readonly #stalls: StallWatch
  readonly #reads: RecordReader
  readonly #ownWrites: OwnWrites
  readonly #recent = new RecentChunks()
  /** Writes to the index, one after another. Each one follows a barrier. */
  readonly #indexing = new SerialQueue()
  /** Recent chunks that a barrier has covered. */
  #durable: RecentChunk[] = []
  #indexTimer: NodeJS.Timeout | undefined
  #sinceCheckpoint = 0
  /** Chunks marked for deletion whose index entries are not removed yet. */
  readonly #deleting = new Set<string>()
  readonly #puts = new Set<Promise<unknown>>()
  /** Runs collections and reclaims one at a time. */
  readonly #freeing = new SerialQueue()
  readonly #lost = new LostChunks()
  /** Why the last reclaim has not done all its work. */
  #reclaimProblem: DpsError | undefined

  constructor(components: LevelChunkStoreComponents, init: LevelChunkStoreInit) {
    this.#init = init
    this.#log = (components.log ?? silentLog).child({
      component: 'store',
      service_id: this.serviceId,
    })
    this.#onDamage = components.onDamage
    this.#stalls = components.stalls ?? new StallWatch({ path: init.path })
    this.#space = new DiskSpace({
      path: init.path,
      reserveBytes: init.reserveBytes,
      capacityBytes: init.capacityBytes ?? 0,
      ballastBytes: init.ballastBytes ?? BALLAST_BYTES,
    })
    this.#databases = new Databases(
      {
        log: this.#log,
        space: this.#space,
        onRepaired: (err, lostChunks) => {
          // Such a caller reports the damaged chunks itself.
          if (lostChunks > 0 && this.#onDamage !== undefined) return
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
    this.#quick = new QuickReads(init.isOwn ?? false)
    this.#reads = new RecordReader(this.#databases, this.#quick, (digest) =>
      this.#lookUp([digest]).then(([at]) => at),
    )
    if (components.metrics !== undefined) storeMetrics(components.metrics, this)
  }

  /** Returns why nothing can be stored, or `undefined` when the store works. */
  problem(): DpsError | undefined {
    return this.#stalls.problem() ?? this.#databases.problem() ?? this.#lost.problem()
  }

  /**
   * The volumes that were found damaged. Their chunks count as absent, so that they are stored again, but
   * {@link get} still tries to read them. Nothing in them is deleted.
   */
  damagedVolumes(): DpsError[] {
    return this.#databases.log.volumes.damaged.map(
      ({ damage }) => new DpsError('DATA_LOSS', damage!.message, { hint: REPAIR_HINT }),
    )
  }

  /** True if the disk takes no chunks, because its size is not known and it has no capacity. */
  get isUnmeasured(): boolean {
    return this.#space.isUnmeasured
  }

  /** See {@link Databases.losses}. */
  get losses(): number {
    return this.#databases.losses
  }

  /** Whether {@link damaged} would list a chunk. Reads nothing. */
  get hasQuarantined(): boolean {
    return this.#databases.index.hasQuarantined
  }

  /** Why bytes that `collect` should erase are still on this disk. Undefined if none are. */
  unerased(): DpsError | undefined {
    const { log, index } = this.#databases
    const { toErase } = index
    if (toErase.length === 0) return undefined
    const damage = toErase.map((place) => log.volumes.of(place)?.damage).find(Boolean)
    if (damage !== undefined)
      return new DpsError('DATA_LOSS', damage.message, { hint: REPAIR_HINT })
    const waiting = `${log.volumes.path} is not rewritten yet`
    return this.#reclaimProblem ?? new DpsError('UNAVAILABLE', waiting)
  }

  #isInDamagedVolume({ sequence }: Location): boolean {
    return this.#databases.log.volumes.of(sequence)?.damage !== undefined
  }

  get nextSequence(): number {
    return this.#databases.nextSequence
  }

  /**
   * @throws FAILED_PRECONDITION if the disk is in use (exit 11) or has another format, DATA_LOSS if its marker is
   * damaged, RESOURCE_EXHAUSTED if the disk is too full to open it
   */
  async start(): Promise<void> {
    await this.#databases.open()
    this.#ownWrites.mark(this.nextSequence)
    await this.#space.keepBallast()
  }

  async stop(): Promise<void> {
    await this.#freeing.settled()
    // Chunks that were put without a barrier are worth keeping, but nobody relies on them.
    await this.barrier().catch(() => {})
    await this.#indexDurable()
    await this.#space.stop()
    await this.#databases.close({ checkpoint: this.#firstUnindexed() })
  }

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
    { lease, signal, isLast, isCache = false }: ChunkPutOptions,
  ): Promise<{ stored: boolean }[]> {
    signal?.throwIfAborted()
    const digests = chunks.map(({ digest }) => digest)
    const keys = digests.map(digestKey)
    // Protect before the first lookup: a chunk that the collector has not marked by now is safe.
    lease?.protect(digests)
    const isDeleting = keys.map((key) => this.#deleting.has(key))
    await this.#databases.writable()
    const found = this.#locateNow(digests) ?? (await this.#lookUp(digests))
    const checks = chunks.map(({ digest }, i) => {
      const at = found[i]
      if (at === undefined || isDeleting[i] || this.#isInDamagedVolume(at)) return false
      if (this.#recent.has(keys[i]!)) return true
      return this.#ownWrites.has(at.sequence, this.nextSequence) || this.#isIntact(digest, at)
    })
    const hits = checks.every((each) => each === false) ? checks : await Promise.all(checks)
    signal?.throwIfAborted()
    const fresh = chunks.filter((_, i) => !hits[i])
    if (fresh.length > 0) await this.#checkSpace(fresh, isCache)
    // No `await` until the append, so that two concurrent puts of one chunk store it once.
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
      // Copied, because the digest may be a view on a much larger message.
      const entry: RecentChunk = { digest: digest.slice(), at, written: undefined, isNew }
      this.#recent.add(keys[i]!, entry)
      added.push(entry)
      return { stored: true }
    })
    if (added.length > 0) {
      // So a long publish doesn't hold every digest in memory.
      lease?.unprotect(added.map(({ digest }) => digest))
      waits.push(this.#write(records, added, isLast && this.#puts.size === 1))
    }
    if (waits.length > 0) await Promise.all(waits)
    return stored
  }

  async #isIntact(digest: Digest, at: Location): Promise<boolean> {
    const reason = await this.#reads.check(digest, at)
    if (reason !== undefined) this.#reportDamage(digest, at, reason)
    return reason === undefined
  }

  async #checkSpace(chunks: readonly NewChunk[], isCache: boolean): Promise<void> {
    let bytes = 0
    for (const { bytes: each } of chunks) {
      if (each.length > MAX_CHUNK_BYTES) {
        throw new DpsError('INVALID_ARGUMENT', `chunk of ${each.length} bytes is larger than 4 MiB`)
      }
      bytes += each.length
    }
    await this.#space.checkSpace(bytes, () => this.#totals().bytes, { isCache })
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
    this.#lost.found(chunks)
    const loss = this.#lost.problem()
    if (loss !== undefined) throw loss
  }

  /** Resolves when all chunks that a barrier has covered are in the index. Never rejects. */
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

  /** All live records with a smaller sequence are in the index. */
  #firstUnindexed(): number {
    return this.#recent.firstSequence() ?? this.nextSequence
  }

  async has(digests: readonly Digest[], options: ChunkPutOptions = {}): Promise<boolean[]> {
    const { lease, signal } = options
    signal?.throwIfAborted()
    lease?.protect(digests)
    const isDeleting = digests.map((digest) => this.#deleting.has(digestKey(digest)))
    const found = this.#locateNow(digests) ?? (await this.#lookUp(digests))
    const present = found.map(
      (at, i) => at !== undefined && !isDeleting[i] && !this.#isInDamagedVolume(at),
    )
    if (lease !== undefined) lease.unprotect(digests.filter((_, i) => !present[i]))
    return present
  }

  async info(
    digests: readonly Digest[],
    options: AbortOptions = {},
  ): Promise<(ChunkInfo | undefined)[]> {
    options.signal?.throwIfAborted()
    const found = await this.#locateAll(digests)
    return found.map((at, i) => at && infoOf({ digest: digests[i]!, at }))
  }

  async get(digest: Digest, options: AbortOptions = {}): Promise<StoredChunk | undefined> {
    options.signal?.throwIfAborted()
    // A caller that has protected the chunk too late must not rely on it.
    const key = this.#deleting.size > 0 ? digestKey(digest) : undefined
    if (key !== undefined && this.#deleting.has(key) && !this.#recent.has(key)) return undefined
    // A repair may take the chunk out of quarantine during the lookup.
    const quarantined = this.hasQuarantined
      ? this.#databases.index.findQuarantined(digest)
      : undefined
    const [at] = this.#locateNow([digest]) ?? (await this.#lookUp([digest]))
    if (at === undefined) return this.#retryQuarantined(digest, quarantined)
    const bytes = this.#reads.readNow(digest, at)
    if (bytes !== undefined) return { kind: at.kind, bytes }
    const read = await this.#stalls.track(this.#reads.read(digest, at))
    if (read === undefined) return undefined
    if ('bytes' in read) return { kind: read.at.kind, bytes: read.bytes }
    // A volume may have millions of chunks, so they aren't quarantined one by one.
    const isOfVolume = this.#isInDamagedVolume(read.at)
    if (!isOfVolume) {
      await this.#indexDurable()
      await this.#databases.index.quarantine(digest, read.at, read.reason)
      this.#reportDamage(digest, read.at, read.reason)
    }
    throw new DpsError('DATA_LOSS', `chunk ${digestHex(digest)} is damaged: ${read.reason}`, {
      hint: isOfVolume ? REPAIR_HINT : 'run: dps-node verify --repair',
    })
  }

  /** The failure may have passed: a loose cable, a server that was away, too many open files. */
  async #retryQuarantined(
    digest: Digest,
    before: Location | undefined,
  ): Promise<StoredChunk | undefined> {
    const at = this.#databases.index.findQuarantined(digest) ?? before
    const read = at && (await this.#stalls.track(this.#reads.read(digest, at)))
    if (read === undefined || !('bytes' in read)) return undefined
    if (Buffer.compare(sha256(read.bytes), digest) !== 0) return undefined
    const chunk = { kind: read.at.kind, bytes: read.bytes }
    // On a full disk it stays in quarantine, and can be read from there.
    await this.put([{ digest, ...chunk }]).catch(() => {})
    return chunk
  }

  async getPart(digest: Digest, range: PartOfChunk): Promise<Uint8Array | undefined> {
    const [at] = await this.#lookUp([digest])
    return at && this.#stalls.track(this.#reads.readPart(digest, at, range))
  }

  async *list(options: AbortOptions & { after?: Digest } = {}): AsyncGenerator<ChunkInfo> {
    await this.#settle(options)
    for await (const entries of this.#databases.index.list(options)) {
      for (const entry of entries) yield infoOf(entry)
    }
  }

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

  async *damaged(options: AbortOptions = {}): AsyncGenerator<Damage> {
    await this.#settle(options)
    for await (const damage of this.#databases.index.quarantined()) {
      options.signal?.throwIfAborted()
      yield { ...infoOf(damage), reason: damage.reason }
    }
  }

  async quarantine(digest: Digest, reason: string, options: AbortOptions = {}): Promise<void> {
    await this.#settle(options)
    const [at] = await this.#lookUp([digest])
    if (at === undefined) return
    const done = await this.#databases.index.quarantine(digest, at, reason)
    if (done) this.#reportDamage(digest, at, reason)
  }

  /** Waits until everything put before is durable and indexed. */
  async #settle(options: AbortOptions = {}): Promise<void> {
    if (this.#recent.size > this.#durable.length) await this.barrier(options)
    else await this.#databases.readable()
    await this.#indexDurable()
  }

  collect(
    candidates: AsyncIterable<Digest>,
    options: ChunkCollectOptions,
  ): Promise<{ chunks: number; bytes: number }> {
    return this.#whileFreeing(options, async () => {
      const freed = { chunks: 0, bytes: 0 }
      let batch: Digest[] = []
      const free = async () => {
        for (const info of await this.#free(batch, options)) {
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

  async #free(digests: readonly Digest[], options: ChunkCollectOptions): Promise<ChunkInfo[]> {
    if (digests.length === 0) return []
    const found = await this.#databases.index.find(digests)
    const deleting: IndexEntry[] = []
    for (const [i, digest] of digests.entries()) {
      const at = found[i] ?? this.#databases.index.findQuarantined(digest)
      const key = digestKey(digest)
      if (at === undefined || this.#recent.has(key)) continue
      if (!options.isGarbage(infoOf({ digest, at }))) continue
      this.#deleting.add(key)
      deleting.push({ digest, at })
    }
    try {
      const { log, index } = this.#databases
      const placeToErase = options.erases ? (at: Location) => placeOf(log, at) : undefined
      return (await index.remove(deleting, placeToErase)).map(infoOf)
    } finally {
      for (const { digest } of deleting) this.#deleting.delete(digestKey(digest))
    }
  }

  #whileFreeing<T>(options: AbortOptions, work: () => Promise<T>): Promise<T> {
    return this.#freeing.run(async () => {
      this.#databases.checkFreeing()
      // Freeing begins by writing the log files as tables, as opening does.
      await this.#space.makeRoomToReopen(this.#databases.writtenPaths).catch(() => {})
      await this.#settle(options)
      return work().catch((error) => {
        if (error instanceof DiskFullError) this.#databases.reportFailure(error)
        throw error
      })
    })
  }

  reclaim(options: ReclaimOptions = {}): Promise<{ reclaimedBytes: number }> {
    const reclaiming = this.#whileFreeing(options, async () => {
      const { reclaimedBytes, noRoom } = await this.#space.withoutRefill(async (makeRoom) =>
        reclaim(
          {
            databases: this.#databases,
            reads: this.#reads,
            freeBytes: () => this.#space.freeBytes(),
            makeRoom,
            isAlmostFull: isAlmostFull(await this.stats()),
            indexedBelow: () => this.#firstUnindexed(),
            reindex: (region) => this.#reindex(region, options),
            settle: () => this.#settle(options),
            damaged: async (digest, { at, reason }) => {
              await this.#databases.index.quarantine(digest, at, reason)
              this.#reportDamage(digest, at, reason)
            },
          },
          options,
        ),
      )
      this.#space.noteReclaim()
      await this.#space.refillBallast()
      if (noRoom !== undefined && noRoom.message !== this.#reclaimProblem?.message)
        this.#log.warn({ reason: noRoom.message }, 'some garbage stays until the disk has room')
      this.#reclaimProblem = noRoom
      return { reclaimedBytes }
    })
    return reclaiming.catch((error) => {
      this.#reclaimProblem = toDpsError(error)
      throw error
    })
  }

  async stats(options: AbortOptions = {}): Promise<StoreStats> {
    options.signal?.throwIfAborted()
    const usedBytes = await this.#space.usedBytes(async () => {
      return (await this.volumeBytes()) + (await this.#databases.index.usedBytes())
    })
    const freeBytes = await this.#space.freeBytes()
    const capacityBytes =
      this.#init.capacityBytes || usedBytes + (this.#space.isUnmeasured ? 0 : freeBytes)
    const { reserveBytes } = this.#space
    const leftBytes = Math.max(0, Math.min(freeBytes - reserveBytes, capacityBytes - usedBytes))
    return { ...this.#totals(), usedBytes, freeBytes, leftBytes, capacityBytes }
  }

  /** The size of the files in `chunks/`. */
  volumeBytes(): Promise<number> {
    return this.#databases.log.volumes.usedBytes()
  }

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
      'the index is damaged: repairing a part of it',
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

  /** Like `#locateAll`, without waiting. Undefined if that isn't possible now. */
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
        // The other way reports the error.
        return undefined
      }
    }
    return located
  }

  /** Finds each chunk, first among the recent ones: their location is newer than the index's. */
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
        // The chunk may have been put while the index was read.
        const late = this.#recent.get(digestKey(digests[i]!))
        await late?.written
        located.push(late?.at ?? found[next])
        next++
      }
    }
    return located
  }

  /** If the lookup finds the index corrupt, it waits for the rebuilt one. */
  async #find(digests: readonly Digest[]): Promise<(Location | undefined)[]> {
    try {
      return await this.#databases.index.find(digests)
    } catch (error) {
      if (toDpsError(error).code !== 'DATA_LOSS') throw error
      await this.#databases.readable()
      return this.#databases.index.find(digests)
    }
  }

  #reportDamage(digest: Digest, at: Location, reason: string): void {
    if (this.#onDamage !== undefined) this.#onDamage({ ...infoOf({ digest, at }), reason })
    else this.#log.error({ digest: digestHex(digest), reason }, 'a chunk is damaged')
  }
}

function infoOf({ digest, at }: IndexEntry): ChunkInfo {
  return { digest, kind: at.kind, sizeBytes: at.sizeBytes, sequence: at.sequence }
}
