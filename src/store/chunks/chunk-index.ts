/**
 * The `index/` database of a disk. It maps each chunk's digest to its location in the chunk log,
 * and keeps counters that are updated in the same batches as the entries.
 *
 * The index can be rebuilt from the keys of the chunk log, so its writes are not synced
 * individually. An entry is written only after its record is durable (see LevelChunkStore). After a
 * power failure, the index may therefore be missing entries, but it never has an entry without a
 * record. Entries written after the last checkpoint are recovered from the log.
 *
 * Besides the entries, the index stores the totals, the live and dead bytes of each region, the
 * quarantined chunks, and the places that must be erased. The region counters tell a reclaim where
 * to look without a scan of the whole index.
 *
 * LevelDB doesn't verify checksums, so a corrupt table can silently hide an entry, and a reclaim
 * would then delete a live record. To detect this, each region also has a checksum over its live
 * records, which must agree before the region is cleared. See docs/internals/store.md#corrupt-rows.
 *
 * All modifications run through one serial queue, because each one is a read-modify-write.
 */
import { existsSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import type { AbortOptions } from '../../base/index.js'
import { DpsError, memoryFor, SerialQueue } from '../../base/index.js'
import { DIGEST_BYTES, type Digest, digestKey, digestOfKey } from '../../content/index.js'
import {
  levelBytes,
  levelDb,
  levelError,
  openScrubbed,
  type ScrubbedDb,
  writeBatch,
} from '../../leveldb/index.js'
import {
  decodeCounts,
  decodeLocation,
  decodeQuarantine,
  decodeSum,
  encodeCounts,
  encodeLocation,
  encodeQuarantine,
  encodeSum,
  eraseKey,
  type Location,
  NEWEST_KEY,
  QUARANTINE_KEY_BYTES,
  quarantineKey,
  recordBytes,
  regionKey,
  regionOfKey,
  type SequenceRange,
  STATE_KEY,
  sequenceKey,
  sequenceOfKey,
  sumKey,
  TOTALS_KEY,
} from './keys.js'
import { gradeOf, RegionChanges, type RegionUse, regionOf } from './regions.js'
import type { VolumeMetadata } from './volumes.js'

/**
 * Upper bound, in bytes, on the space that a row takes in LevelDB's write buffer in addition to its
 * key and value.
 */
const ROW_OVERHEAD_BYTES = 64
/**
 * Flush threshold, in unflushed bytes per indexed chunk. A checkpoint flushes the write buffer once
 * it reaches this threshold or is full. Flushing sooner is expensive, because after each flush,
 * lookups cause LevelDB to rewrite the whole index. See
 * docs/internals/store.md#flushing-databases-with-hashed-keys.
 */
const UNFLUSHED_BYTES_PER_CHUNK = 8
const REBUILD_HINT = 'try again; the node rebuilds the index automatically from the stored chunks'
/** Number of bytes of index tables to verify at startup and in each scrub step. */
const SCRUB_STEP_BYTES = 4 * 2 ** 20
const LIST_BATCH = 1000
const EMPTY = new Uint8Array(0)
const REGIONS_MAX = Number.MAX_SAFE_INTEGER
/**
 * Key range of the rows that are not chunk entries. Their tables are verified when the index is
 * opened.
 */
const OTHER_ROWS = { gte: new Uint8Array(8).fill(0xff), lt: new Uint8Array(64).fill(0xff) }
const AFTER_ALL = new Uint8Array(DIGEST_BYTES + 2).fill(0xff)

export interface IndexState {
  format: 1
  /** Every live record with a lower sequence number is durably indexed. */
  checkpoint: number
  /** The next unused sequence number. Neither it nor any higher number has ever been used. */
  nextSequence: number
  volumes: VolumeMetadata
  /**
   * A range of the chunk log that has no live records and is being cleared. If clearing is
   * interrupted, the next startup finishes it.
   */
  clearing?: SequenceRange
}

/** The fields of the index state that the caller supplies for a checkpoint. */
export type Checkpoint = Omit<IndexState, 'format'>

/** Number and total size, in bytes, of the stored chunks, excluding quarantined chunks. */
export interface Totals {
  chunks: number
  bytes: number
}

export interface IndexEntry {
  digest: Digest
  at: Location
}

export interface IndexMove extends IndexEntry {
  /**
   * The entry's previous sequence number, or undefined if there was no entry. The move is skipped
   * if the entry has changed since.
   */
  from: number | undefined
}

type IndexOp =
  | { type: 'put'; digest: Digest; at: Location; before: Location | undefined }
  | { type: 'del'; digest: Digest; before: Location | undefined }
  | { type: 'quarantine'; digest: Digest; before: Location; reason: string }

type Write = { type: 'put'; key: Uint8Array; value: Uint8Array } | { type: 'del'; key: Uint8Array }

export interface ChunkIndexInit {
  /**
   * Size of LevelDB's write buffer, in bytes.
   * @default derived from the memory budget
   */
  bufferBytes?: number
  /**
   * Verifies all tables before opening the index. Otherwise, each table is verified on first use.
   * @default false
   */
  verifiesAll?: boolean
  /** Called when corruption is detected in the index. The next `open` then fails. */
  onCorruption?(error: DpsError): void
}

/**
 * Maps the digest of each chunk on one disk to its location in the chunk log, and tracks space
 * usage per region.
 */
export class ChunkIndex {
  readonly #path: string
  readonly #init: ChunkIndexInit
  #opened: ScrubbedDb | undefined
  #totals: Totals = { chunks: 0, bytes: 0 }
  readonly #bufferBytes: number
  /**
   * Bytes written since the last flush. As long as they fit in the write buffer, they are in a
   * single log file, so one synced write makes them all durable.
   */
  #unflushedBytes = 0
  /** Serialises modifications, because each one is a read-modify-write. */
  readonly #changing = new SerialQueue()
  /** Locations of the records that {@link quarantined} lists, keyed by `digestKey`. */
  readonly #quarantine = new Map<string, Location>()
  readonly #toErase = new Set<number>()
  #newest: number | undefined

  constructor(path: string, init: ChunkIndexInit = {}) {
    this.#init = init
    this.#bufferBytes = init.bufferBytes ?? memoryFor('indexWrites')
    this.#path = path
  }

  get #db(): ScrubbedDb {
    if (this.#opened === undefined) throw new DpsError('UNAVAILABLE', `${this.#path} is not open`)
    return this.#opened
  }

  /**
   * Opens the index and returns its saved state, or undefined if it has none yet.
   *
   * @throws DATA_LOSS if the index is corrupt. The caller should close it, move it aside and
   *   rebuild it
   */
  async open(): Promise<IndexState | undefined> {
    const make = () =>
      levelDb(this.#path, {
        writeBufferSize: this.#bufferBytes,
        maxFileSize: 2 * 1024 * 1024,
        cacheSize: memoryFor('indexBlocks'),
      })
    const { verifiesAll = false, onCorruption = () => {} } = this.#init
    const scrubbing = {
      name: 'index-scrub',
      stepBytes: SCRUB_STEP_BYTES,
      verifiesAll,
      onCorruption,
    }
    this.#opened = await openScrubbed(make, this.#path, scrubbing)
    await this.#db.verify([OTHER_ROWS])
    const [value, totals] = await this.#guard(this.#db.getMany([STATE_KEY, TOTALS_KEY]))
    const state = value && parseState(value)
    if (value !== undefined && state === undefined)
      throw new DpsError('DATA_LOSS', `${this.#path}: its state is corrupt`)
    this.#totals = totalsOf(totals)
    for await (const { digest, at } of this.quarantined())
      this.#quarantine.set(digestKey(digest), at)
    const newest = await this.#guard(this.#db.get(NEWEST_KEY))
    this.#newest = newest?.length === 8 ? sequenceOfKey(newest) : undefined
    const toErase = this.#db.keys({ gte: eraseKey(0), lt: eraseKey(Number.MAX_SAFE_INTEGER) })
    for (const key of await this.#guard(toErase.all())) this.#toErase.add(regionOfKey(key))
    return state
  }

  /** Waits for pending modifications, then closes the database. */
  async close(): Promise<void> {
    await this.#changing.close()
    await this.#opened?.close()
  }

  /**
   * Makes all previous index writes durable, then saves the checkpoint that records this.
   *
   * @param options.isLast true for the final checkpoint before shutdown. It always flushes, so that
   *   the next startup has no log to replay
   */
  checkpoint(part: Checkpoint, { isLast = false } = {}): Promise<void> {
    return this.#changing.run(async () => {
      const dueBytes = Math.min(this.#bufferBytes, this.#totals.chunks * UNFLUSHED_BYTES_PER_CHUNK)
      if (isLast || this.#unflushedBytes >= dueBytes) {
        await this.#guard(this.#db.compactRange(AFTER_ALL, AFTER_ALL))
        this.#unflushedBytes = 0
      }
      await this.#save(part)
    })
  }

  /** Saves the index state with a synced write, without flushing the write buffer. */
  save(part: Checkpoint): Promise<void> {
    return this.#changing.run(() => this.#save(part))
  }

  async #save(part: Checkpoint): Promise<void> {
    const state: IndexState = { format: 1, ...part }
    const value = Buffer.from(JSON.stringify(state))
    await this.#batch([{ type: 'put', key: STATE_KEY, value }], { sync: true })
  }

  async #batch(writes: Write[], options: { sync?: boolean } = {}): Promise<void> {
    for (const write of writes) {
      const valueBytes = write.type === 'put' ? write.value.length : 0
      this.#unflushedBytes += write.key.length + valueBytes + ROW_OVERHEAD_BYTES
    }
    await this.#guard(writeBatch(this.#db, writes, options))
  }

  /**
   * Checks whether {@link findSync} may be called for this digest, which requires its tables to be
   * verified already.
   */
  canFindSync(digest: Digest): boolean {
    return this.#db.isVerified(digest)
  }

  /**
   * Looks up one digest synchronously, blocking the event loop. See {@link find}.
   *
   * @throws LevelDB's errors, untranslated
   */
  findSync(digest: Digest): Location | undefined {
    const value = this.#db.getSync(digest)
    return value && decodeLocation(value)
  }

  /**
   * Returns the location of each chunk in the log, or undefined if the chunk is not indexed or is
   * quarantined.
   */
  async find(digests: readonly Digest[]): Promise<(Location | undefined)[]> {
    await this.#guard(this.#db.verify(digests))
    const [only] = digests
    if (only !== undefined && digests.length === 1) {
      const value = await this.#guard(this.#db.get(only))
      return [value && decodeLocation(value)]
    }
    const values = await this.#guard(this.#db.getMany([...digests]))
    return values.map((value) => value && decodeLocation(value))
  }

  /**
   * Adds entries for records that are already durable. If a chunk has several records, the newest
   * one wins. Storing a chunk again removes it from quarantine.
   *
   * @param applied called in the same event loop turn in which the totals are updated
   */
  add(entries: readonly IndexEntry[], applied?: () => void): Promise<void> {
    return this.#changing.run(() => this.#add(entries, applied))
  }

  async #add(entries: readonly IndexEntry[], applied?: () => void): Promise<void> {
    const before = await this.find(entries.map(({ digest }) => digest))
    const latest = new Map<string, Location>()
    const ops: IndexOp[] = []
    for (const [i, { digest, at }] of entries.entries()) {
      const key = digestKey(digest)
      const known = latest.get(key) ?? before[i]
      if (known !== undefined && known.sequence >= at.sequence) continue
      latest.set(key, at)
      ops.push({ type: 'put', digest, at, before: known })
    }
    await this.#apply(ops)
    applied?.()
  }

  /**
   * Updates the locations of records that a reclaim has copied. Entries that have changed in the
   * meantime are left as they are.
   */
  move(entries: readonly IndexMove[]): Promise<void> {
    return this.#changing.run(async () => {
      const now = await this.find(entries.map(({ digest }) => digest))
      const ops: IndexOp[] = []
      const regions = new RegionChanges()
      for (const [i, { digest, at, from }] of entries.entries()) {
        if (now[i]?.sequence === from) ops.push({ type: 'put', digest, at, before: now[i] })
        else {
          regions.stored({ digest, at })
          regions.freed({ digest, at })
        }
      }
      await this.#apply(ops, regions)
    })
  }

  /**
   * Removes entries, including quarantined ones, unless they have changed since the caller read
   * them.
   *
   * @param placeToErase maps a record to its place, which is added to {@link toErase} in the same
   *   batch
   * @returns the entries that were removed
   */
  remove(
    entries: readonly IndexEntry[],
    placeToErase?: (at: Location) => number,
  ): Promise<IndexEntry[]> {
    return this.#changing.run(async () => {
      const now = await this.find(entries.map(({ digest }) => digest))
      const same: IndexEntry[] = []
      const ops: IndexOp[] = []
      for (const [i, { digest, at }] of entries.entries()) {
        if ((now[i] ?? this.findQuarantined(digest))?.sequence !== at.sequence) continue
        same.push({ digest, at })
        ops.push({ type: 'del', digest, before: now[i] })
      }
      const places = new Set(placeToErase && same.map(({ at }) => placeToErase(at)))
      const rows = [...places].map(
        (place): Write => ({ type: 'put', key: eraseKey(place), value: EMPTY }),
      )
      await this.#apply(ops, new RegionChanges(), rows)
      for (const place of places) this.#toErase.add(place)
      return same
    })
  }

  /**
   * Moves a chunk's entry to quarantine, so that the chunk counts as absent while its record stays
   * on disk.
   *
   * @returns false if the chunk was moved or deleted in the meantime
   */
  quarantine(digest: Digest, at: Location, reason: string): Promise<boolean> {
    return this.#changing.run(async () => {
      const [now] = await this.find([digest])
      if (now?.sequence !== at.sequence) return false
      await this.#apply([{ type: 'quarantine', digest, before: at, reason }])
      return true
    })
  }

  async #apply(
    ops: readonly IndexOp[],
    regions = new RegionChanges(),
    writes: Write[] = [],
  ): Promise<void> {
    const totals = { chunks: 0, bytes: 0 }
    const newest = this.#newest
    const released = new Set<string>()
    for (const op of ops) {
      if (op.before !== undefined) count(totals, op.before, -1)
      if (op.type === 'put') {
        count(totals, op.at, 1)
        regions.stored(op)
        this.#newest = Math.max(this.#newest ?? 0, op.at.sequence)
        writes.push({ type: 'put', key: op.digest, value: encodeLocation(op.at) })
      } else {
        writes.push({ type: 'del', key: op.digest })
      }
      if (op.type === 'quarantine') {
        const value = encodeQuarantine(op.before, op.reason)
        writes.push({ type: 'put', key: quarantineKey(op.digest), value })
        this.#quarantine.set(digestKey(op.digest), op.before)
        continue
      }
      if (op.before !== undefined) regions.freed({ digest: op.digest, at: op.before })
      const quarantined = this.findQuarantined(op.digest)
      if (quarantined === undefined || released.has(digestKey(op.digest))) continue
      regions.freed({ digest: op.digest, at: quarantined })
      released.add(digestKey(op.digest))
      writes.push({ type: 'del', key: quarantineKey(op.digest) })
    }
    if (this.#newest !== newest)
      writes.push({ type: 'put', key: NEWEST_KEY, value: sequenceKey(this.#newest!) })
    await this.#write(writes, totals, regions)
    // Update this only after the write, so that a concurrent read always finds a re-stored chunk
    // either in quarantine or in the index.
    for (const key of released) this.#quarantine.delete(key)
  }

  /** Writes rows in the same batch as the resulting updates to the totals and region counters. */
  async #write(writes: Write[], added: Totals, regions: RegionChanges): Promise<void> {
    if (writes.length === 0 && regions.size === 0 && !added.chunks && !added.bytes) return
    const tallies = await this.#tallies([...regions.keys()])
    for (const [i, [region, change]] of [...regions].entries()) {
      const before = tallies[i]!
      const liveBytes = Math.max(0, before.liveBytes + change.liveBytes)
      const deadBytes = Math.max(0, before.deadBytes + change.deadBytes)
      const value = encodeCounts(liveBytes, deadBytes)
      const [oldGrade, grade] = [gradeOf(before), gradeOf({ liveBytes, deadBytes })]
      if (oldGrade !== undefined) writes.push({ type: 'del', key: regionKey(region, oldGrade) })
      if (grade !== undefined) writes.push({ type: 'put', key: regionKey(region, grade), value })
      const write = (key: Uint8Array, value: Uint8Array) =>
        writes.push(
          liveBytes + deadBytes === 0 ? { type: 'del', key } : { type: 'put', key, value },
        )
      write(regionKey(region), value)
      if (before.sum !== undefined)
        write(sumKey(region), encodeSum(before.sum + regions.sumOf(region)))
    }
    const { chunks, bytes } = this.#totals
    const value = encodeCounts(chunks + added.chunks, bytes + added.bytes)
    writes.push({ type: 'put', key: TOTALS_KEY, value })
    await this.#batch(writes)
    this.#totals = totalsOf(value)
  }

  /** Returns the live and dead bytes of each of the given regions. */
  async regionUsage(regions: readonly number[]): Promise<RegionUse[]> {
    const values = await this.#guard(this.#db.getMany(regions.map((each) => regionKey(each))))
    return values.map(useOf)
  }

  /**
   * Returns the byte counters and the checksum of each region. Regions that were started by an
   * older build have no checksum.
   */
  async #tallies(regions: readonly number[]): Promise<(RegionUse & { sum: number | undefined })[]> {
    const keys = regions.flatMap((region) => [regionKey(region), sumKey(region)])
    const values = await this.#guard(this.#db.getMany(keys))
    return regions.map((_, i) => {
      const [use, sum] = [values[2 * i], values[2 * i + 1]]
      return { ...useOf(use), sum: decodeSum(sum) ?? (use === undefined ? 0 : undefined) }
    })
  }

  /**
   * Checks whether a region is safe to clear. Call it after the region's live records have been
   * copied. The check is needed because LevelDB doesn't verify checksums, so a corrupt table can
   * silently hide or alter an entry.
   *
   * @param listedBytes the total size of all records that the log has in this region
   * @returns true if the counters confirm that every record was freed, moved or quarantined
   */
  isEmptied(region: number, listedBytes: number): Promise<boolean> {
    return this.#changing.run(async () => {
      const { deadBytes, sum } = (await this.#tallies([region]))[0]!
      const staying = this.#quarantinedIn(region)
      const isSumRight = sum === undefined || sum === staying.sumOf(region)
      return isSumRight && deadBytes + staying.get(region)!.liveBytes >= listedBytes
    })
  }

  /**
   * Recomputes the counters and checksum of a region from its records.
   *
   * @param records every record that the log has in this region
   */
  reset(region: number, records: readonly IndexEntry[]): Promise<void> {
    return this.#changing.run(async () => {
      const changes = this.#quarantinedIn(region)
      const found = await this.find(records.map(({ digest }) => digest))
      for (const [i, { digest, at }] of records.entries()) {
        if (found[i]?.sequence === at.sequence) changes.stored({ digest, at })
        else if (this.findQuarantined(digest)?.sequence !== at.sequence)
          changes.add(region, { liveBytes: 0, deadBytes: recordBytes(at.sizeBytes) })
      }
      const { liveBytes, deadBytes, sum = 0 } = (await this.#tallies([region]))[0]!
      changes.add(region, { liveBytes: -liveBytes, deadBytes: -deadBytes })
      changes.addToSum(region, -sum)
      await this.#write([], { chunks: 0, bytes: 0 }, changes)
    })
  }

  #quarantinedIn(region: number): RegionChanges {
    const changes = new RegionChanges([[region, { liveBytes: 0, deadBytes: 0 }]])
    for (const [key, at] of this.#quarantine) {
      if (regionOf(at.sequence) === region) changes.stored({ digest: digestOfKey(key), at })
    }
    return changes
  }

  /**
   * Returns the regions that are worth clearing, with their byte counters. Only regions whose
   * density grade (see `GRADE`) is at most `gradeMax` are included.
   */
  async reclaimCandidates(gradeMax: number): Promise<Map<number, RegionUse>> {
    const range = { gte: regionKey(0, 0), lt: regionKey(REGIONS_MAX, gradeMax) }
    const rows = await this.#guard(this.#db.iterator(range).all())
    return new Map(rows.map(([key, value]) => [regionOfKey(key), useOf(value)]))
  }

  /**
   * The locations ("places") that still contain removed records whose bytes must be erased from the
   * disk. A place is the part of a region that lies within one volume, and is identified by its
   * first sequence number.
   */
  get toErase(): number[] {
    return [...this.#toErase]
  }

  /**
   * Records that the given regions, and the given places from {@link toErase}, no longer contain
   * dead records.
   *
   * @returns the total dead bytes that the regions had before
   */
  cleared(regions: readonly number[], places: readonly number[]): Promise<number> {
    return this.#changing.run(async () => {
      const changes = new RegionChanges()
      let bytes = 0
      for (const [i, { deadBytes }] of (await this.regionUsage(regions)).entries()) {
        changes.add(regions[i]!, { liveBytes: 0, deadBytes: -deadBytes })
        bytes += deadBytes
      }
      const rows = places.map((place): Write => ({ type: 'del', key: eraseKey(place) }))
      await this.#write(rows, { chunks: 0, bytes: 0 }, changes)
      for (const place of places) this.#toErase.delete(place)
      return bytes
    })
  }

  /** Yields batches of entries in digest order, from a snapshot taken when the iteration starts. */
  async *list(options: AbortOptions & { after?: Digest } = {}): AsyncGenerator<IndexEntry[]> {
    const { after, signal } = options
    const iterator = this.#db.iterator(after ? { gt: after } : {})
    try {
      for (let gte: Uint8Array = after ?? EMPTY; ; ) {
        signal?.throwIfAborted()
        await this.#guard(this.#db.verify([gte]))
        const rows = await this.#guard(iterator.nextv(LIST_BATCH))
        const last = rows.at(-1)?.[0] ?? OTHER_ROWS.lt
        await this.#guard(this.#db.verify([{ gte, lt: last }, last]))
        gte = last
        if (rows.length === 0) return
        const entries: IndexEntry[] = []
        for (const [digest, value] of rows) {
          if (digest.length !== DIGEST_BYTES) continue
          const at = decodeLocation(value)
          if (at !== undefined) entries.push({ digest, at })
        }
        yield entries
      }
    } finally {
      await iterator.close()
    }
  }

  /** Number of quarantined chunks. */
  get quarantinedCount(): number {
    return this.#quarantine.size
  }

  /**
   * Returns the location of a quarantined chunk, or undefined if the chunk is not in quarantine.
   */
  findQuarantined(digest: Digest): Location | undefined {
    return this.#quarantine.get(digestKey(digest))
  }

  /** Returns the locations of all quarantined records, sorted by sequence number. */
  quarantinedRecords(): Location[] {
    return [...this.#quarantine.values()].sort((a, b) => a.sequence - b.sequence)
  }

  /** Yields the quarantined chunks in digest order, each with the reason for its quarantine. */
  async *quarantined(): AsyncGenerator<IndexEntry & { reason: string }> {
    const range = { gte: quarantineKey(new Uint8Array(DIGEST_BYTES)), lt: AFTER_QUARANTINE }
    for await (const [key, value] of this.#db.iterator(range)) {
      if (key.length !== QUARANTINE_KEY_BYTES) continue
      const row = decodeQuarantine(key, value)
      if (row !== undefined) yield row
    }
  }

  /**
   * Scans all entries, corrects the totals, and checks the region counters. Modifications continue
   * during the scan.
   *
   * @param pace called after every 1,000 entries
   * @returns `doubted` lists the regions whose counters disagree with their entries. Either side
   *   may be the wrong one
   */
  async recount(
    pace: () => Promise<void>,
  ): Promise<{ wereTotalsWrong: boolean; doubted: number[] }> {
    await this.#guard(this.#db.scrub())
    const sums = new Map<number, number | undefined>()
    const lacking = { chunks: 0, bytes: 0 }
    const regions = new RegionChanges()
    // The region rows are the last rows in the database.
    const firstRegion = regionKey(0)
    // Use a single iterator, so that entries and counters come from the same snapshot.
    const iterator = this.#db.iterator({ fillCache: false })
    try {
      for (;;) {
        const rows = await this.#guard(iterator.nextv(LIST_BATCH))
        if (rows.length === 0) break
        for (const [key, value] of rows) {
          if (key.length === DIGEST_BYTES || key.length === QUARANTINE_KEY_BYTES) {
            const at = decodeLocation(value)
            if (at !== undefined) regions.stored({ digest: key.subarray(-DIGEST_BYTES), at })
            if (at !== undefined && key.length === DIGEST_BYTES) count(lacking, at, 1)
          } else if (Buffer.compare(key, TOTALS_KEY) === 0) {
            lacking.chunks -= totalsOf(value).chunks
            lacking.bytes -= totalsOf(value).bytes
          } else if (Buffer.compare(key, firstRegion) >= 0) {
            regions.add(regionOfKey(key), { liveBytes: -useOf(value).liveBytes, deadBytes: 0 })
          } else if (
            key.length === firstRegion.length &&
            Buffer.compare(key, sumKey(REGIONS_MAX)) <= 0
          ) {
            sums.set(regionOfKey(key), decodeSum(value))
          }
        }
        await pace()
      }
    } finally {
      await iterator.close()
    }
    await this.#changing.run(() => this.#write([], lacking, new RegionChanges()))
    const doubted = [...regions].flatMap(([region, { liveBytes }]) => {
      const sum = regions.sumOf(region)
      return liveBytes === 0 && (sums.get(region) ?? sum) === sum ? [] : region
    })
    return { wereTotalsWrong: lacking.chunks !== 0 || lacking.bytes !== 0, doubted }
  }

  /** An upper bound on the sequence numbers of all entries, or undefined if it is unknown. */
  get newest(): number | undefined {
    return this.#newest
  }

  /**
   * Lowers {@link newest} to `sequence`. Call it once the removal of all entries with a higher
   * sequence number is durable.
   */
  lowerNewest(sequence: number): Promise<void> {
    return this.#changing.run(async () => {
      await this.#batch([{ type: 'put', key: NEWEST_KEY, value: sequenceKey(sequence) }])
      this.#newest = sequence
    })
  }

  /** Number and total size of the indexed chunks, excluding quarantined chunks. */
  get totals(): Totals {
    return this.#totals
  }

  /** Returns the size of the index on disk, in bytes. */
  usedBytes(): Promise<number> {
    return levelBytes(this.#opened, this.#path)
  }

  async #guard<T>(work: Promise<T>): Promise<T> {
    try {
      return await work
    } catch (error) {
      const failure = levelError(error, this.#path, REBUILD_HINT)
      // If the folder itself is gone, the index isn't corrupt: the disk was emptied or removed.
      const isHere = failure.code === 'DATA_LOSS' && existsSync(this.#path)
      if (isHere) {
        // Ignore errors, because the disk may be full or read-only.
        await writeFile(`${this.#path}${REBUILD_SUFFIX}`, '').catch(() => {})
        this.#init.onCorruption?.(failure)
      }
      throw failure
    }
  }
}

/** Suffix of a flag file, next to the index, that requests a rebuild at the next startup. */
export const REBUILD_SUFFIX = '.rebuild'
const AFTER_QUARANTINE = quarantineKey(new Uint8Array(DIGEST_BYTES).fill(0xff))

function count(totals: Totals, { sizeBytes }: Location, chunks: 1 | -1): void {
  totals.chunks += chunks
  totals.bytes += chunks * sizeBytes
}

function totalsOf(value: Uint8Array | undefined): Totals {
  const [chunks, bytes] = decodeCounts(value)
  return { chunks, bytes }
}

function useOf(value: Uint8Array | undefined): RegionUse {
  const [liveBytes, deadBytes] = decodeCounts(value)
  return { liveBytes, deadBytes }
}

function parseState(value: Uint8Array): IndexState | undefined {
  try {
    const state = JSON.parse(new TextDecoder().decode(value)) as Partial<IndexState>
    const numbers = [
      state.checkpoint,
      state.nextSequence,
      ...state.volumes!.sizes.flat(),
      ...state.volumes!.damaged,
    ]
    const valid = numbers.every((each) => Number.isSafeInteger(each)) && state.format === 1
    return valid ? (state as IndexState) : undefined
  } catch {
    return undefined
  }
}
