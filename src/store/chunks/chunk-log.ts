/**
 * The volumes of `chunks/`, used as one log of records with growing keys and a barrier.
 *
 * Because keys only grow, LevelDB's tables never overlap, and its compactions are renames. So
 * this class only appends. The exception is a reclaim, which pauses all writes meanwhile.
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
 * Memory that one record costs in the memtable beside its bytes. Estimated high; see
 * `#oneLogBytes`.
 */
const RECORD_OVERHEAD_BYTES = 512
/**
 * Values of at least this size are put one by one. `db.put` copies once in this thread and once
 * in libuv's thread, while a batch copies twice or more in this thread. A chained batch also
 * keeps its memory until the next JavaScript garbage collection (0.6 GB while 2 GiB were
 * written).
 */
const SINGLE_PUT_BYTES = 64 * 1024
/** Small records are written in groups of at most this size. */
const GROUP_BYTES_MAX = 1024 * 1024
const GROUP_RECORDS_MAX = 1024
/**
 * A barrier flushes the memtable once it has this much of small records. They arrive slowly, and would keep the whole
 * write buffer in memory. Large tables are only needed for large records, of which a disk has terabytes.
 */
const SMALL_BYTES_MAX = 8 * 1024 * 1024
/** When writes pause for this long, a memtable of more than {@link SMALL_BYTES_MAX} is flushed, which frees its memory. */
const IDLE_FLUSH_MS = 4000
/**
 * With more writes in flight, LevelDB stalls them, and they block libuv threads that other work
 * needs.
 */
const WRITES_IN_FLIGHT_MAX = 2
/**
 * Bytes by which a marker advances the sequence. Any number except zero makes the markers' keys differ.
 */
const MARKER_BYTES = 64
/** The largest range that is cleared in one step. It bounds the time of one compaction. */
const CLEAR_BYTES_MAX = 1024 ** 3

const NO_INDEX: RepairHooks = { locate: async () => undefined, onRepaired: () => {} }

/** The next position in the logs of all disks of a node. A record that is stored later has a larger one. */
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

/** Tracks the records of one append. */
interface Group {
  left: number
  isLast: boolean
  resolve(): void
  reject(error: unknown): void
}

export class ChunkLog {
  readonly volumes: Volumes
  readonly #path: string
  /**
   * Up to this many bytes since the last flush, all appends are certainly in one log file: LevelDB
   * starts the next file when the memtable (bytes and a skip list) is larger than the write buffer.
   */
  readonly #oneLogBytes: number
  #queue: Queued[] = []
  #head = 0
  #inFlight = 0
  #pauses = 0
  #idleWaiters: (() => void)[] = []
  /** Bytes since the last flush, including the overhead of each record; see `#oneLogBytes`. */
  #appendedBytes = 0
  /** The part of them that is in small records. */
  #smallBytes = 0
  /** The part of them that LevelDB is still writing. */
  #inFlightBytes = 0
  readonly #syncing = new SerialQueue()
  /** True during a sync or a flush. */
  #isSyncing = false
  /** True while the last volume is compacted, which begins new log files at unknown moments. */
  #isCompacting = false
  #unsynced = false
  /** Sequence of the last record passed to LevelDB. */
  #lastWritten = 0
  #idleFlush: NodeJS.Timeout | undefined
  #failure: DpsError | undefined
  readonly #shared: SharedSequence

  /** @param layout by default, tables are as large as the memory budget allows */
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

  get nextSequence(): number {
    return this.#shared.next
  }

  set nextSequence(sequence: number) {
    this.#shared.next = sequence
  }

  get #db(): LevelDb {
    return this.volumes.last.db
  }

  /** Whether a synced write makes all earlier ones durable too. See {@link sync}. */
  get #isOneLog(): boolean {
    return this.#appendedBytes <= this.#oneLogBytes && !this.#isCompacting
  }

  get #needsFlush(): boolean {
    return !this.#isOneLog || this.#smallBytes > SMALL_BYTES_MAX
  }

  /** The first error of a write. After it, every write and every sync fails. */
  get failure(): DpsError | undefined {
    return this.#failure
  }

  /** @returns a sequence above those of all keys on this disk */
  async open(options?: VolumesStart): Promise<number> {
    const last = await this.volumes.open(options)
    const { first } = this.volumes.last
    this.#lastWritten = last === undefined ? first : sequenceOfKey(last)
    this.skipTo(this.#lastWritten + (last === undefined ? 0 : lengthOfKey(last)))
    return this.#lastWritten + (last === undefined ? 0 : 1)
  }

  async close(): Promise<void> {
    this.#fail(new DpsError('UNAVAILABLE', 'the chunk store is closed'))
    clearTimeout(this.#idleFlush)
    // A new volume may be opening.
    await this.#syncing.settled()
    await this.volumes.close()
  }

  /**
   * Reserves the next position in the log. Records must be appended in the order of their
   * positions.
   */
  reserve(sizeBytes: number): number {
    const sequence = this.nextSequence
    this.nextSequence += recordBytes(sizeBytes)
    return sequence
  }

  /**
   * Writes records at positions that were reserved in the same turn. Resolves when all are
   * written (not durable); then the buffers may be reused.
   *
   * @param isLast true if {@link sync} follows at once. The last write may then do its work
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
      // A flush that runs out of space would make LevelDB refuse all writes.
      const { freeBytes } = await fileSystemSpace(this.#path)
      if (freeBytes > 2 * this.#appendedBytes) await this.flush()
    }
    // The next write reports a failure.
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
        // A failure rejects the queued records.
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

  /** Later barriers sync only the new volume, so all records of the last one become durable first. */
  async #beginVolume(): Promise<void> {
    await this.#flush()
    await this.#writeMarker()
    const sequence = this.#queue[this.#head]?.sequence ?? this.nextSequence
    await this.volumes.begin({ from: this.#lastWritten + 1, to: sequence })
    this.#appendedBytes = 0
    this.#lastWritten = Math.max(this.#lastWritten, sequence - 1)
  }

  /** Takes one large record, or a group of small ones, from the queue. */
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
    // Under the same conditions as a marker, a synced write makes all earlier ones durable too.
    const isAlone = this.#inFlight === 1 && this.#head === this.#queue.length && !this.#isSyncing
    const sync = items.at(-1)!.group.isLast && isAlone && !this.#needsFlush
    const options = sync ? { sync } : {}
    const [first] = items
    const last = this.#lastWritten
    if (items.length === 1) await this.#db.put(first!.key, first!.bytes, options)
    else {
      const puts = items.map(({ key, bytes }) => ({ type: 'put' as const, key, value: bytes }))
      // Options are copied into each operation, which doubles its cost.
      await (sync ? this.#db.batch(puts, options) : this.#db.batch(puts))
    }
    // A marker that was sent later may have overtaken these records on another thread.
    if (!sync) this.#unsynced = true
    else if (this.#lastWritten === last && !this.#isCompacting) this.#unsynced = false
  }

  /**
   * Makes everything written before this call survive a power loss.
   *
   * While all appends since the last flush are in one log file, one synced write (a marker) is
   * enough. Otherwise the memtable is flushed first, by compacting an empty range. That call
   * hides write errors, and the synced marker after it reveals them. A synced write alone would
   * not be enough, because it can survive while records in an earlier log file are lost
   * (google/leveldb#193).
   */
  sync(): Promise<void> {
    return this.#exclusive(async () => {
      if (!this.#unsynced) return
      this.#unsynced = false
      if (!this.#needsFlush) {
        await this.#writeMarker()
        // Records that were appended while the marker was written are counted too: still one log
        // file.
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
   * The marker's key must be larger than those of written records and smaller than those of
   * queued ones. Such a number is always free, because a record advances the sequence by its size
   * in bytes.
   */
  #markerSequence(): number {
    if (this.#head < this.#queue.length) return ++this.#lastWritten
    const sequence = this.nextSequence
    this.nextSequence += MARKER_BYTES
    this.#lastWritten = Math.max(this.#lastWritten, sequence)
    return sequence
  }

  /** The free space that {@link flush} needs for a moment. */
  unflushedBytes(): Promise<number> {
    return fileBytes(this.volumes.lastPath, (name) => name.endsWith('.log'))
  }

  /** Resolves when everything written so far is in tables. */
  flush(): Promise<void> {
    return this.#exclusive(() => this.#flush())
  }

  /**
   * Writes the memtable as a table and starts a new log file. Hides errors; the next marker
   * reveals them.
   */
  async #flush(): Promise<void> {
    // Reset before the flush, because records that are being written or appended meanwhile may
    // already be in the new log file.
    this.#appendedBytes = this.#inFlightBytes
    this.#smallBytes = 0
    await this.#db.compactRange(AFTER_ALL_CHUNKS, AFTER_ALL_CHUNKS)
    this.volumes.last.noteNewTables()
  }

  /**
   * Runs one sync or flush at a time: a marker written during a flush would confirm records that
   * are only in the log file that is being flushed.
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
      // Also fails when another write failed meanwhile: this handle must not confirm anything any
      // more.
      if (this.#failure !== undefined) throw this.#failure
    })
  }

  /**
   * Returns the bytes without checking them. The buffer belongs to the caller.
   *
   * @throws the errors of {@link Volume.read}
   */
  async read(digest: Digest, at: Location): Promise<Uint8Array | undefined> {
    const volume = this.volumes.of(at.sequence)
    return volume && this.volumes.read(volume, chunkKey(digest, at), at.sizeBytes)
  }

  /** Whether {@link readSync} is possible for this record. */
  canReadSync({ sequence }: Location): boolean {
    return sequence >= this.volumes.last.first
  }

  /** Like {@link read}, but blocks the event loop. Undefined if only {@link read} can find the record. */
  readSync(digest: Digest, at: Location): Uint8Array | undefined {
    return this.volumes.last.readSync(chunkKey(digest, at), at.sizeBytes)
  }

  /**
   * Like {@link read}, for a part of the bytes. Returns `undefined` if the record isn't in a table
   * yet.
   */
  async readPart(digest: Digest, at: Location, part: PartOfChunk): Promise<Uint8Array | undefined> {
    const volume = this.volumes.of(at.sequence)
    return await volume?.readPart(chunkKey(digest, at), { valueBytes: at.sizeBytes, ...part })
  }

  /**
   * Continues at `sequence`, leaving a gap, so that everything before it can be cleared as a
   * whole region.
   */
  skipTo(sequence: number): void {
    this.nextSequence = Math.max(this.nextSequence, sequence)
  }

  /** Lists the keys of the records in a range, without markers, and without those of damaged volumes. See {@link Volumes.keys}. */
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
   * Deletes a range of sequences and gives its space back. It must not contain live records. Damaged volumes stay as
   * they are.
   */
  async clear(range: SequenceRange, { signal }: AbortOptions = {}): Promise<void> {
    for (const { volume, from, to } of this.volumes.within(range)) {
      if (await this.volumes.deleteIfWithin(volume, { from, to })) continue
      for (let at = from; at < to && volume.damage === undefined; at += CLEAR_BYTES_MAX) {
        signal?.throwIfAborted()
        const step = { from: at, to: Math.min(to, at + CLEAR_BYTES_MAX) }
        await this.volumes.use(volume, (db) => this.#clearIn(volume, db, step), step)
      }
    }
  }

  /**
   * The free space that {@link clear} needs before it frees any: what the tables at the edges of the range have outside
   * of it is written again. Call {@link flush} first. A volume that can't be read is left out.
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
   * The deletions must not share a table with appends, whose keys are far away. Such a table
   * would overlap everything between them, and LevelDB would rewrite all of it. So the deletions
   * get a memtable of their own. Appends wait meanwhile, for two flushes of almost nothing.
   */
  async #clearIn(volume: Volume, db: LevelDb, { from, to }: SequenceRange): Promise<void> {
    const keys = { gte: sequenceKey(from), lt: sequenceKey(to) }
    const isLast = volume === this.volumes.last
    if (isLast) {
      // Flushes most of the memtable while appends can go on.
      await this.flush()
      await this.#whilePaused(async () => {
        await this.#flush()
        await db.clear(keys)
        await this.#flush()
      })
    } else await db.clear(keys)
    // A compaction keeps the records that an earlier read can still see.
    await volume.readsSettled()
    this.#isCompacting = isLast
    try {
      await db.compactRange(keys.gte, keys.lt)
      // LevelDB may have moved a table meanwhile, below the levels that the first call had chosen.
      await db.compactRange(keys.gte, keys.lt)
    } finally {
      this.#isCompacting = false
    }
    await volume.forgetTables()
    // A compaction hides its errors, for example a full disk. The next write reveals them.
    if (volume === this.volumes.last) return this.#exclusive(() => this.#writeMarker())
    await db.del(keys.gte)
    await db.compactRange(AFTER_ALL_CHUNKS, AFTER_ALL_CHUNKS)
  }

  /** Runs `work` while nothing else writes or syncs. */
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

/** Size of a record by its key. For a damaged header, the largest possible size. */
function lengthOfKey(key: Uint8Array): number {
  if (key.length !== CHUNK_KEY_BYTES) return MARKER_BYTES
  return recordBytes(recordOfKey(key)?.at.sizeBytes ?? MAX_CHUNK_BYTES)
}
