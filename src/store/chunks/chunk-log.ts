/**
 * The chunk log: presents the volumes in `chunks/` as one append-only log of records with
 * increasing keys and a durability barrier.
 *
 * Each key starts with a sequence number, which is the record's byte position in the log. Because
 * keys only increase, LevelDB's tables don't overlap, and its compactions merely move files between
 * levels instead of rewriting data. This class therefore only appends. The exception is a reclaim,
 * which deletes a range and pauses appends while it writes the deletions.
 *
 * Appends are not synced individually. {@link ChunkLog.sync} makes them durable by writing an
 * empty, synced marker. A synced write only covers LevelDB's current log file, so if the appends
 * may span several log files, the memtable is flushed first. For the same reason, the last volume
 * is flushed and synced before a new volume is started.
 *
 * After a failed write, LevelDB may acknowledge later writes and then lose them. So the first
 * failure is permanent: every later append and sync is rejected, and the owner must open a new log.
 */
import {
  type AbortOptions,
  DpsError,
  fileSystemSpace,
  memoryFor,
  SerialQueue,
} from '../../base/index.js'
import { type Digest, MAX_CHUNK_BYTES } from '../../content/index.js'
import { fileBytes, type LevelDb, levelError, listTables } from '../../leveldb/index.js'
import type { PartOfChunk } from './chunk-store.js'
import {
  AFTER_ALL_CHUNKS,
  CHUNK_KEY_BYTES,
  chunkKey,
  type Location,
  recordBytes,
  recordOfKey,
  type SequenceRange,
  sequenceKey,
  sequenceOfKey,
} from './keys.js'
import type { Volume } from './volume.js'
import {
  type RepairHooks,
  VOLUME_BYTES,
  type VolumeSizes,
  Volumes,
  type VolumesStart,
} from './volumes.js'

/**
 * Memory, in bytes, that a record takes in the memtable in addition to its data. This is
 * deliberately an overestimate; see `#oneLogBytes`.
 */
const RECORD_OVERHEAD_BYTES = 512
/**
 * Minimum size, in bytes, of a value that is written with its own `db.put` instead of in a batch.
 * `db.put` copies the value once on this thread and once on a libuv thread, whereas a batch copies
 * it at least twice on this thread. A chained batch also holds its memory until the next JavaScript
 * garbage collection (0.6 GB while writing 2 GiB).
 */
const SINGLE_PUT_BYTES = 64 * 1024
/** Maximum total size, in bytes, of the small records in one batched write. */
const GROUP_BYTES_MAX = 1024 * 1024
const GROUP_RECORDS_MAX = 1024
/**
 * Total size, in bytes, of small records above which a barrier flushes the memtable. Small records
 * arrive slowly, so they would otherwise keep the whole write buffer in memory. Large tables are
 * worthwhile only for large records, which can add up to terabytes on one disk.
 */
const SMALL_BYTES_MAX = 8 * 1024 * 1024
/**
 * Idle time after which a memtable larger than {@link SMALL_BYTES_MAX} is flushed to free its
 * memory.
 */
const IDLE_FLUSH_MS = 4000
/**
 * Maximum number of concurrent LevelDB writes. LevelDB would stall additional writes, and they
 * would block libuv threads that other work needs.
 */
const WRITES_IN_FLIGHT_MAX = 2
/**
 * Amount by which a sync marker advances the sequence number. Any non-zero value keeps the markers'
 * keys distinct.
 */
const MARKER_BYTES = 64
/**
 * Maximum size, in bytes, of the range that is cleared in one step. It limits the duration of each
 * compaction.
 */
const CLEAR_BYTES_MAX = 1024 ** 3

const NO_INDEX: RepairHooks = { locate: async () => undefined, onRepaired: () => {} }

/**
 * The next sequence number, shared by the logs of all disks of a node, so that a record stored
 * later always has a higher number.
 */
export interface SharedSequence {
  next: number
}

export interface NewRecord {
  digest: Digest
  at: Location
  bytes: Uint8Array
}

interface Queued {
  sequence: number
  key: Uint8Array
  bytes: Uint8Array
  group: Group
}

/** Tracks the completion of the records in one `append` call. */
interface Group {
  left: number
  isLast: boolean
  resolve(): void
  reject(error: unknown): void
}

/**
 * Appends chunk records to the volumes of one disk, makes them durable, reads them, and clears
 * ranges that are no longer needed.
 */
export class ChunkLog {
  readonly volumes: Volumes
  readonly #path: string
  /**
   * Number of bytes that can be appended after a flush with the guarantee that they all go to one
   * log file. LevelDB starts a new log file when the memtable (the data plus a skip list) outgrows
   * the write buffer.
   */
  readonly #oneLogBytes: number
  #queue: Queued[] = []
  #head = 0
  #inFlight = 0
  #pauses = 0
  #idleWaiters: (() => void)[] = []
  /**
   * Bytes appended since the last flush, including the overhead of each record. See `#oneLogBytes`.
   */
  #appendedBytes = 0
  /** The portion of `#appendedBytes` that belongs to small records. */
  #smallBytes = 0
  /** The portion of `#appendedBytes` that LevelDB is still writing. */
  #inFlightBytes = 0
  readonly #syncing = new SerialQueue()
  /** True during a sync or a flush. */
  #isSyncing = false
  /**
   * True while the last volume is being compacted, which starts new log files at unpredictable
   * times.
   */
  #isCompacting = false
  #unsynced = false
  /** Sequence number of the last record passed to LevelDB. */
  #lastWritten = 0
  #idleFlush: NodeJS.Timeout | undefined
  #failure: DpsError | undefined
  readonly #shared: SharedSequence

  /**
   * Creates a log that is not open yet.
   *
   * @param layout volume and table sizes. By default, tables are as large as the memory budget
   *   allows
   */
  constructor(
    path: string,
    shared: SharedSequence = { next: 1 },
    layout?: Partial<VolumeSizes>,
    hooks: RepairHooks = NO_INDEX,
  ) {
    const { volumeBytes = VOLUME_BYTES, tableBytes = memoryFor('chunkWrites') } = layout ?? {}
    const endLast = () => this.#whilePaused(() => this.#beginVolume())
    this.volumes = new Volumes({ ...hooks, endLast }, path, { volumeBytes, tableBytes })
    this.#path = path
    this.#oneLogBytes = 0.75 * tableBytes
    this.#shared = shared
  }

  /** The sequence number that the next record will get. */
  get nextSequence(): number {
    return this.#shared.next
  }

  set nextSequence(sequence: number) {
    this.#shared.next = sequence
  }

  get #db(): LevelDb {
    return this.volumes.last.db
  }

  /**
   * Whether all appends since the last flush are in one log file, so that a synced write makes them
   * all durable. See {@link sync}.
   */
  get #isOneLog(): boolean {
    return this.#appendedBytes <= this.#oneLogBytes && !this.#isCompacting
  }

  get #needsFlush(): boolean {
    return !this.#isOneLog || this.#smallBytes > SMALL_BYTES_MAX
  }

  /** Sequence number of the last record that was written to this log. */
  get lastWritten(): number {
    return this.#lastWritten
  }

  /** The first write error, if any. Once it is set, all writes and syncs fail. */
  get failure(): DpsError | undefined {
    return this.#failure
  }

  /**
   * Opens the log and advances the shared sequence number past its last record.
   *
   * @returns a sequence number that is higher than that of every key on this disk
   */
  async open(options?: VolumesStart): Promise<number> {
    const last = await this.volumes.open(options)
    const { first } = this.volumes.last
    this.#lastWritten = last === undefined ? first : sequenceOfKey(last)
    this.skipTo(this.#lastWritten + (last === undefined ? 0 : lengthOfKey(last)))
    return this.#lastWritten + (last === undefined ? 0 : 1)
  }

  /** Rejects the queued appends, waits for any sync in progress, and closes the volumes. */
  async close(): Promise<void> {
    this.#fail(new DpsError('UNAVAILABLE', 'the chunk store is closed'))
    clearTimeout(this.#idleFlush)
    // Wait for the queue, because a new volume may be in the middle of opening.
    await this.#syncing.settled()
    await this.volumes.close()
  }

  /**
   * Reserves the next position in the log for a record of the given size, and returns its sequence
   * number. Records must be appended in sequence order.
   */
  reserve(sizeBytes: number): number {
    const sequence = this.nextSequence
    this.nextSequence += recordBytes(sizeBytes)
    return sequence
  }

  /**
   * Writes records whose positions were reserved in the same event loop turn. Resolves once all of
   * them are written, but not yet durable; the caller may then reuse the buffers.
   *
   * @param isLast true if {@link sync} follows immediately, in which case the last write may be
   *   synced in its place
   */
  append(records: readonly NewRecord[], isLast = false): Promise<void> {
    if (this.#failure !== undefined) return Promise.reject(this.#failure)
    if (records.length === 0) return Promise.resolve()
    return new Promise((resolve, reject) => {
      const group: Group = { left: records.length, isLast, resolve, reject }
      for (const { digest, at, bytes } of records) {
        this.#queue.push({ sequence: at.sequence, key: chunkKey(digest, at), bytes, group })
      }
      this.#pump()
      this.#flushWhenIdle()
    })
  }

  #flushWhenIdle(): void {
    const flush = async () => {
      if (this.#appendedBytes <= SMALL_BYTES_MAX) return
      // A flush that runs out of space would make LevelDB reject all further writes.
      const { freeBytes } = await fileSystemSpace(this.#path)
      if (freeBytes > 2 * this.#appendedBytes) await this.flush()
    }
    // Errors are ignored here, because the next write reports them.
    this.#idleFlush ??= setTimeout(() => flush().catch(() => {}), IDLE_FLUSH_MS).unref()
    this.#idleFlush.refresh()
  }

  #pump(): void {
    while (
      this.#pauses === 0 &&
      this.#inFlight < WRITES_IN_FLIGHT_MAX &&
      this.#head < this.#queue.length
    ) {
      if (this.volumes.isBeyondLast(this.#queue[this.#head]!.sequence)) {
        // On failure, the queued records are rejected with the error.
        this.#whilePaused(() => this.#beginVolume()).catch(() => {})
        return
      }
      const items = this.#next()
      const bytes = items.reduce((sum, item) => sum + item.bytes.length + RECORD_OVERHEAD_BYTES, 0)
      this.#appendedBytes += bytes
      if (items[0]!.bytes.length < SINGLE_PUT_BYTES) this.#smallBytes += bytes
      this.#inFlightBytes += bytes
      this.#inFlight++
      this.#write(items)
        .then(
          () => {
            for (const { group } of items) if (--group.left === 0) group.resolve()
          },
          (error) => {
            const failure = this.#fail(levelError(error, this.#path))
            for (const { group } of items) group.reject(failure)
          },
        )
        .finally(() => {
          this.#inFlightBytes -= bytes
          this.#inFlight--
          if (this.#inFlight === 0) for (const wake of this.#idleWaiters.splice(0)) wake()
          this.#pump()
        })
    }
  }

  /**
   * Starts a new volume. The records in the current volume are made durable first, because later
   * barriers sync only the new one.
   */
  async #beginVolume(): Promise<void> {
    await this.#flush()
    await this.#writeMarker()
    const sequence = this.#queue[this.#head]?.sequence ?? this.nextSequence
    await this.volumes.begin({ from: this.#lastWritten + 1, to: sequence })
    this.#appendedBytes = 0
    this.#lastWritten = Math.max(this.#lastWritten, sequence - 1)
  }

  /** Dequeues the next write: either one large record or a batch of small ones. */
  #next(): Queued[] {
    const items: Queued[] = []
    let bytes = 0
    while (this.#head < this.#queue.length && items.length < GROUP_RECORDS_MAX) {
      const item = this.#queue[this.#head]!
      const single = item.bytes.length >= SINGLE_PUT_BYTES
      const isApart = single || this.volumes.isBeyondLast(item.sequence)
      if (items.length > 0 && (isApart || bytes + item.bytes.length > GROUP_BYTES_MAX)) break
      items.push(item)
      bytes += item.bytes.length
      this.#head++
      if (single) break
    }
    this.#lastWritten = items.at(-1)!.sequence
    if (this.#head > 1024 || this.#head === this.#queue.length) {
      this.#queue = this.#queue.slice(this.#head)
      this.#head = 0
    }
    this.#unsynced = true
    return items
  }

  async #write(items: readonly Queued[]): Promise<void> {
    // A synced write can stand in for a marker if the same conditions hold: it then makes all
    // earlier writes durable too.
    const isAlone = this.#inFlight === 1 && this.#head === this.#queue.length && !this.#isSyncing
    const sync = items.at(-1)!.group.isLast && isAlone && !this.#needsFlush
    const options = sync ? { sync } : {}
    const [first] = items
    const last = this.#lastWritten
    if (items.length === 1) await this.#db.put(first!.key, first!.bytes, options)
    else {
      const puts = items.map(({ key, bytes }) => ({ type: 'put' as const, key, value: bytes }))
      // Avoid passing options, because they are copied into each operation, which doubles its cost.
      await (sync ? this.#db.batch(puts, options) : this.#db.batch(puts))
    }
    // A marker that was issued later may have overtaken these records on another thread.
    if (!sync) this.#unsynced = true
    else if (this.#lastWritten === last && !this.#isCompacting) this.#unsynced = false
  }

  /**
   * Makes all records that were written before this call durable.
   *
   * If all appends since the last flush are in one log file, a single synced write (a marker) is
   * enough. Otherwise the memtable is flushed first, by compacting an empty range. That call
   * swallows write errors, but the synced marker that follows reports them. A synced write alone
   * would not be enough, because it can survive a power failure that loses records in an earlier
   * log file (google/leveldb#193).
   */
  sync(): Promise<void> {
    return this.#exclusive(async () => {
      if (!this.#unsynced) return
      this.#unsynced = false
      if (!this.#needsFlush) {
        await this.#writeMarker()
        // Check again, because records that were appended while the marker was being written may
        // have started a new log file.
        if (this.#isOneLog) return
      }
      await this.#flush()
      await this.#writeMarker()
    })
  }

  async #writeMarker(): Promise<void> {
    this.#appendedBytes += RECORD_OVERHEAD_BYTES
    const key = sequenceKey(this.#markerSequence())
    await this.#db.put(key, new Uint8Array(0), { sync: true })
  }

  /**
   * Picks the sequence number for a marker. It must be higher than that of all written records and
   * lower than that of all queued ones. Such a number is always available, because each record
   * advances the sequence by its size in bytes.
   */
  #markerSequence(): number {
    if (this.#head < this.#queue.length) return ++this.#lastWritten
    const sequence = this.nextSequence
    this.nextSequence += MARKER_BYTES
    this.#lastWritten = Math.max(this.#lastWritten, sequence)
    return sequence
  }

  /**
   * Returns the size, in bytes, of LevelDB's unflushed log files, which is the free space that
   * {@link flush} temporarily needs.
   */
  unflushedBytes(): Promise<number> {
    return fileBytes(this.volumes.lastPath, (name) => name.endsWith('.log'))
  }

  /** Flushes the memtable, and resolves once all records written so far are in tables. */
  flush(): Promise<void> {
    return this.#exclusive(() => this.#flush())
  }

  /**
   * Writes the memtable to a table and starts a new log file. Errors are swallowed here and
   * reported by the next marker.
   */
  async #flush(): Promise<void> {
    // Reset the counters before the flush, because records that are in flight or are appended
    // during the flush may go to the new log file.
    this.#appendedBytes = this.#inFlightBytes
    this.#smallBytes = 0
    await this.#db.compactRange(AFTER_ALL_CHUNKS, AFTER_ALL_CHUNKS)
    this.volumes.last.noteNewTables()
  }

  /**
   * Runs one sync or flush at a time. A marker written during a flush would otherwise acknowledge
   * records that exist only in the log file being flushed.
   */
  #exclusive(work: () => Promise<void>): Promise<void> {
    return this.#syncing.run(async () => {
      if (this.#failure !== undefined) throw this.#failure
      this.#isSyncing = true
      try {
        await work()
      } catch (error) {
        this.#fail(levelError(error, this.#path))
      }
      this.#isSyncing = false
      // Also fail if a concurrent write has failed, because this handle must not acknowledge
      // anything after that.
      if (this.#failure !== undefined) throw this.#failure
    })
  }

  /**
   * Reads the bytes of a record without verifying them, or returns undefined if the record is not
   * found. The caller owns the returned buffer.
   *
   * @throws the errors of {@link Volume.read}
   */
  async read(digest: Digest, at: Location): Promise<Uint8Array | undefined> {
    const volume = this.volumes.of(at.sequence)
    return volume && this.volumes.read(volume, chunkKey(digest, at), at.sizeBytes)
  }

  /**
   * Checks whether {@link readSync} can be used for a record. Only records in the last volume
   * qualify.
   */
  canReadSync({ sequence }: Location): boolean {
    return sequence >= this.volumes.last.first
  }

  /**
   * Reads a record synchronously, blocking the event loop. Returns undefined if the caller must
   * fall back to {@link read}.
   */
  readSync(digest: Digest, at: Location): Uint8Array | undefined {
    return this.volumes.last.readSync(chunkKey(digest, at), at.sizeBytes)
  }

  /**
   * Reads a byte range of a record without verifying it. Returns `undefined` if the record has not
   * been flushed to a table yet.
   */
  async readPart(digest: Digest, at: Location, part: PartOfChunk): Promise<Uint8Array | undefined> {
    const volume = this.volumes.of(at.sequence)
    return await volume?.readPart(chunkKey(digest, at), { valueBytes: at.sizeBytes, ...part })
  }

  /**
   * Advances the next sequence number to at least `sequence`. This leaves a gap, so that everything
   * before it can be cleared as a whole region.
   */
  skipTo(sequence: number): void {
    this.nextSequence = Math.max(this.nextSequence, sequence)
  }

  /**
   * Yields batches of record keys in a sequence range, skipping markers and corrupt volumes. See
   * {@link Volumes.keys}.
   */
  async *keysFrom(
    from: number,
    to = Number.MAX_SAFE_INTEGER,
    options?: { trustsNewTables: boolean },
  ): AsyncGenerator<Uint8Array[]> {
    for (const { volume, ...range } of this.volumes.within({ from, to })) {
      yield* this.volumes.keys(volume, range, options)
    }
  }

  /**
   * Deletes all records in a sequence range and frees their disk space. The range must not contain
   * live records. Corrupt volumes are left untouched.
   */
  async clear(range: SequenceRange, { signal }: AbortOptions = {}): Promise<void> {
    for (const { volume, from, to } of this.volumes.within(range)) {
      if (await this.volumes.deleteIfWithin(volume, { from, to })) continue
      for (let at = from; at < to && volume.corruption === undefined; at += CLEAR_BYTES_MAX) {
        signal?.throwIfAborted()
        const step = { from: at, to: Math.min(to, at + CLEAR_BYTES_MAX) }
        await this.volumes.use(volume, (db) => this.#clearIn(volume, db, step), step)
      }
    }
  }

  /**
   * Returns the free space, in bytes, that {@link clear} needs before it frees anything. The tables
   * at the edges of the range also contain records outside it, and those must be rewritten. Call
   * {@link flush} first. Unreadable volumes are ignored.
   */
  async bytesToClear(range: SequenceRange): Promise<number> {
    let bytesMax = 0
    for (const { volume, from, to } of this.volumes.within(range)) {
      const step = { from, to: Math.min(to, from + CLEAR_BYTES_MAX) }
      bytesMax = Math.max(bytesMax, await this.#edgeBytes(volume, step).catch(() => 0))
    }
    return bytesMax
  }

  async #edgeBytes(volume: Volume, { from, to }: SequenceRange): Promise<number> {
    const bytesBetween = async (start: number, end: number) => {
      const measure = (db: LevelDb) => db.approximateSize(sequenceKey(start), sequenceKey(end))
      return start < end ? ((await this.volumes.use(volume, measure)) ?? 0) : 0
    }
    let [start, end] = [from, to]
    for (const table of (await listTables(volume.path)).values()) {
      const [first, last] = [sequenceOfKey(table.first), sequenceOfKey(table.last)]
      if (first >= to || last < from) continue
      start = Math.min(start, first)
      end = Math.max(end, last + 1)
    }
    return (await bytesBetween(start, from)) + (await bytesBetween(to, end))
  }

  /**
   * Deletes a range of one volume and compacts it.
   *
   * The deletions must not share a table with appends, whose keys are far away. Such a table would
   * overlap everything in between, and LevelDB would rewrite all of it. So the deletions get a
   * memtable of their own, and appends are paused for the duration of two nearly empty flushes.
   */
  async #clearIn(volume: Volume, db: LevelDb, { from, to }: SequenceRange): Promise<void> {
    const keys = { gte: sequenceKey(from), lt: sequenceKey(to) }
    const isLast = volume === this.volumes.last
    if (isLast) {
      // Flush most of the memtable first, while appends can still continue.
      await this.flush()
      await this.#whilePaused(async () => {
        await this.#flush()
        await db.clear(keys)
        await this.#flush()
      })
    } else await db.clear(keys)
    // Wait for running reads, because a compaction keeps any record that an earlier read can still
    // see.
    await volume.readsSettled()
    this.#isCompacting = isLast
    try {
      await db.compactRange(keys.gte, keys.lt)
      // Compact again, because LevelDB may have moved a table below the levels that the first call
      // selected.
      await db.compactRange(keys.gte, keys.lt)
    } finally {
      this.#isCompacting = false
    }
    await volume.forgetTables()
    // A compaction swallows its errors, such as a full disk. The next write reports them.
    if (volume === this.volumes.last) return this.#exclusive(() => this.#writeMarker())
    await db.del(keys.gte)
    await db.compactRange(AFTER_ALL_CHUNKS, AFTER_ALL_CHUNKS)
  }

  /** Runs `work` with all other writes and syncs paused. */
  async #whilePaused(work: () => Promise<void>): Promise<void> {
    this.#pauses++
    try {
      while (this.#inFlight > 0) await new Promise<void>((wake) => this.#idleWaiters.push(wake))
      await this.#exclusive(work)
    } finally {
      this.#pauses--
      this.#pump()
    }
  }

  #fail(error: DpsError): DpsError {
    if (this.#failure !== undefined) return this.#failure
    this.#failure = error
    const queued = this.#queue.slice(this.#head)
    this.#queue = []
    this.#head = 0
    for (const { group } of queued) group.reject(error)
    return error
  }
}

/**
 * Returns the size of a record, in bytes, based on its key. If the header is corrupt, returns the
 * largest possible size.
 */
function lengthOfKey(key: Uint8Array): number {
  if (key.length !== CHUNK_KEY_BYTES) return MARKER_BYTES
  return recordBytes(recordOfKey(key)?.at.sizeBytes ?? MAX_CHUNK_BYTES)
}
